/* Preloaded into a server: each read of a snapshot that it has received takes 200 ms. */
#define _GNU_SOURCE
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pread64(int fd, void *data, size_t length, off64_t offset) {
    char link[64], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "staged.snapshot")) usleep(200 * 1000);
    return syscall(SYS_pread64, fd, data, length, offset);
}
