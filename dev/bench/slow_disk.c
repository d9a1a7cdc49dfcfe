/* LD_PRELOAD library that gives a process a slow disk of its own.
 *
 * The disk transfers one request after the other at a capped rate. An fsync transfers the dirty
 * bytes of its file and then takes the latency, and so does write-back that is waited for. Reads
 * come from the page cache, except when a new snapshot is read back. As in Linux, dirty bytes that
 * nobody syncs are written after 30 s. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { FILES = 4096, EXPIRY_US = 30000000, FLUSHER_PIECE_BYTES = 4 << 20 };

/* The file $SLOW_DISK, which src/slow_disk.rs writes and reads. A rate of 0 means no cap. */
static struct { _Atomic int64_t latency_us, bytes_per_us, snapshot_fsyncs, snapshot_bytes; } *control;
static struct file { ino_t inode; int64_t dirty, dirty_since, done_at, previous_done_at; } files[FILES];
static int64_t idle_at;
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

static int64_t min(int64_t a, int64_t b) { return a < b ? a : b; }
static int64_t max(int64_t a, int64_t b) { return a > b ? a : b; }

static int64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000 + time.tv_nsec / 1000;
}

static void unlock_and_sleep_until(int64_t time) {
    pthread_mutex_unlock(&mutex);
    for (int64_t left; (left = time - now()) > 0;) usleep(left);
}

/* Returns NULL, without the lock, for sockets and pipes. */
static struct file *lock_file(int fd) {
    struct stat status;
    if (!control || fstat(fd, &status) || !(S_ISREG(status.st_mode) || S_ISDIR(status.st_mode))) return NULL;
    pthread_mutex_lock(&mutex);
    struct file *file = &files[status.st_ino % FILES];
    if (file->inode != status.st_ino) *file = (struct file){.inode = status.st_ino};
    return file;
}

/* Queues a request, and returns when its transfer ends. */
static int64_t transfer(int64_t bytes) {
    int64_t rate = control->bytes_per_us;
    return idle_at = max(idle_at, now()) + (rate ? bytes / rate : 0);
}

static int64_t flush(struct file *file, int64_t limit) {
    int64_t bytes = min(file->dirty, limit);
    file->dirty -= bytes;
    file->previous_done_at = file->done_at;
    return file->done_at = transfer(bytes);
}

/* Both servers give the thread this name. */
static int is_snapshot_thread(void) {
    char name[17] = "";
    prctl(PR_GET_NAME, name);
    return !strcmp(name, "Snapshot Thread");
}

static ssize_t wrote(int fd, ssize_t bytes) {
    struct file *file = bytes > 0 ? lock_file(fd) : NULL;
    if (!file) return bytes;
    if (!file->dirty) file->dirty_since = now();
    file->dirty += bytes;
    pthread_mutex_unlock(&mutex);
    if (is_snapshot_thread()) control->snapshot_bytes += bytes;
    return bytes;
}

ssize_t write(int fd, const void *data, size_t n) { return wrote(fd, syscall(SYS_write, fd, data, n)); }
ssize_t pwrite64(int fd, const void *data, size_t n, off64_t at) { return wrote(fd, syscall(SYS_pwrite64, fd, data, n, at)); }

ssize_t pread64(int fd, void *data, size_t n, off64_t at) {
    ssize_t bytes = syscall(SYS_pread64, fd, data, n, at);
    struct file *file = bytes > 0 ? lock_file(fd) : NULL;
    if (file) unlock_and_sleep_until(is_snapshot_thread() ? transfer(bytes) : 0);
    return bytes;
}

static int sync_by(long call, int fd) {
    struct file *file = lock_file(fd);
    if (file) {
        control->snapshot_fsyncs += is_snapshot_thread();
        unlock_and_sleep_until(flush(file, INT64_MAX) + control->latency_us);
    }
    return syscall(call, fd);
}

int fsync(int fd) { return sync_by(SYS_fsync, fd); }
int fdatasync(int fd) { return sync_by(SYS_fdatasync, fd); }

int sync_file_range(int fd, off64_t at, off64_t n, unsigned flags) {
    struct file *file = lock_file(fd);
    if (file) {
        /* Without dirty bytes, the caller waits for the piece before the one that it has just started. */
        int64_t done_at = file->dirty ? flush(file, n) : file->previous_done_at;
        unlock_and_sleep_until(flags & SYNC_FILE_RANGE_WAIT_AFTER ? done_at + control->latency_us : 0);
    }
    return syscall(SYS_sync_file_range, fd, at, n, flags);
}

static void *flush_expired(void *unused) {
    for (;; sleep(1))
        for (int index = 0; index < FILES;) {
            pthread_mutex_lock(&mutex);
            struct file *file = &files[index];
            int is_expired = file->dirty && now() - file->dirty_since > EXPIRY_US;
            unlock_and_sleep_until(is_expired ? flush(file, FLUSHER_PIECE_BYTES) : 0);
            index += !is_expired;
        }
    return unused;
}

__attribute__((constructor)) static void begin(void) {
    int fd = open(getenv("SLOW_DISK"), O_RDWR);
    control = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    pthread_t flusher;
    if (control == MAP_FAILED || pthread_create(&flusher, NULL, flush_expired, NULL)) abort();
    close(fd);
}
