/* Preloaded into a server: its syncs take 100 ms while the file named by DISK_FAULTS says "slow",
 * do not return while it says "hang", and fail while it says "fail". */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

static char current_fault(void) {
    char fault = 0;
    const char *path = getenv("DISK_FAULTS");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file >= 0) {
        if (read(file, &fault, 1) != 1) fault = 0;
        close(file);
    }
    return fault;
}

static int sync_by(const char *name, int fd) {
    char fault;
    while ((fault = current_fault()) == 'h') usleep(10 * 1000);
    if (fault == 's') usleep(100 * 1000);
    if (fault == 'f') {
        errno = EIO;
        return -1;
    }
    int (*next)(int) = (int (*)(int))dlsym(RTLD_NEXT, name);
    return next(fd);
}

int fsync(int fd) { return sync_by("fsync", fd); }
int fdatasync(int fd) { return sync_by("fdatasync", fd); }
