/* Preload this library to imitate a suspension of two hours, which begins when the file in SUSPENDED is created. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_BOOTTIME && access(getenv("SUSPENDED"), F_OK) == 0) time->tv_sec += 7200;
    return result;
}
