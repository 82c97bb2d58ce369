// A library for LD_PRELOAD that stops the system clock at the Unix time in STANDING_CLOCK. It lets a release run at the
// time of a recording. libfaketime does the same, but deadlocks with the allocator of bosingakd.

#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    const char *seconds = clock == CLOCK_REALTIME ? getenv("STANDING_CLOCK") : NULL;
    if (seconds == NULL) {
        return syscall(SYS_clock_gettime, clock, time);
    }
    *time = (struct timespec){.tv_sec = atoll(seconds)};
    return 0;
}
