/* Preloaded into a server: its syncs take 100 ms while the file named by DISK_FAULTS says "slow",
 * do not return while it says "hang", and fail while it says "fail". A number in the file is the
 * delay in milliseconds. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

static char current_fault(int *delay_ms) {
    char text[16] = "";
    const char *path = getenv("DISK_FAULTS");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file >= 0) {
        if (read(file, text, sizeof text - 1) < 1) text[0] = 0;
        close(file);
    }
    *delay_ms = text[0] == 's' ? 100 : atoi(text);
    return text[0];
}

static int sync_by(const char *name, int fd) {
    char fault;
    int delay_ms;
    while ((fault = current_fault(&delay_ms)) == 'h') usleep(10 * 1000);
    if (delay_ms > 0) usleep(delay_ms * 1000);
    if (fault == 'f') {
        errno = EIO;
        return -1;
    }
    int (*next)(int) = (int (*)(int))dlsym(RTLD_NEXT, name);
    return next(fd);
}

int fsync(int fd) { return sync_by("fsync", fd); }
int fdatasync(int fd) { return sync_by("fdatasync", fd); }
