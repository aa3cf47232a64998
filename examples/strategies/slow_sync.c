/* Simulates a network disk: preloaded into a server, this delays each of its syncs by DELAY_US.
 * slow_disk.py compiles it. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <time.h>

static int (*real_fsync)(int);
static int (*real_fdatasync)(int);

__attribute__((constructor)) static void find_real_calls(void) {
    real_fsync = dlsym(RTLD_NEXT, "fsync");
    real_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
}

/* PostgreSQL's processes wake each other by signals, which must not shorten the delay. */
static void delay(void) {
    struct timespec rest = {.tv_sec = DELAY_US / 1000000, .tv_nsec = DELAY_US % 1000000 * 1000L};
    while (clock_nanosleep(CLOCK_MONOTONIC, 0, &rest, &rest) == EINTR) {
    }
}

int fsync(int fd) {
    delay();
    return real_fsync(fd);
}

int fdatasync(int fd) {
    delay();
    return real_fdatasync(fd);
}
