#define _GNU_SOURCE
#include "CProcess.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static bool aim(int socket, int group) {
    return fcntl(socket, F_SETSIG, SIGKILL) == 0 && fcntl(socket, F_SETOWN, -group) == 0 && fcntl(socket, F_SETFL, O_ASYNC) == 0;
}

/* The socket that is closed first makes the other one send its signal. Either can be the first, so both are aimed. */
bool holdfast_aim_trigger(holdfast_trigger trigger, int group) { return aim(trigger.first, group) && aim(trigger.second, group); }

/* These two functions call the kernel directly, because it identifies a timer by an int, and the C library by a pointer. */

int holdfast_create_kill_timer(void) {
    struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGKILL};
    int timer;
    return syscall(SYS_timer_create, CLOCK_BOOTTIME, &event, &timer) == 0 ? timer : -1;
}

void holdfast_set_kill_timer(int timer, long milliseconds) {
    struct itimerspec time = {.it_value = {milliseconds / 1000, milliseconds % 1000 * 1000000}};
    syscall(SYS_timer_settime, timer, TIMER_ABSTIME, &time, NULL);
}
