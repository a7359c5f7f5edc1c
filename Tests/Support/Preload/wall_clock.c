// A library for LD_PRELOAD that shifts the wall clock by the seconds in the file OFFSET_FILE, which a test can change
// at any time. As with a real step backwards, a wait until a date continues until the shifted clock shows that date.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <semaphore.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static volatile long zero, *offset = &zero;

__attribute__((constructor)) static void map_offset(void) {
    int file = open(OFFSET_FILE, O_RDONLY);
    if (file < 0) return;
    offset = mmap(NULL, sizeof zero, PROT_READ, MAP_SHARED, file, 0);
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME) time->tv_sec += *offset;
    return result;
}

int sem_timedwait(sem_t *semaphore, const struct timespec *end) {
    for (;;) {
        long used = *offset;
        int result = sem_clockwait(semaphore, CLOCK_REALTIME, &(struct timespec){end->tv_sec - used, end->tv_nsec});
        if (result == 0 || errno != ETIMEDOUT || used == *offset) return result;
    }
}
