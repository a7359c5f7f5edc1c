#define _GNU_SOURCE
#include "CAgent.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static _Bool ignored_hangups;

_Bool holdfast_ignored_hangups(void) { return ignored_hangups; }

void holdfast_flush_each_line(void) { setvbuf(stdout, NULL, _IOLBF, 0); }

/* Reaps orphans, passes signals on to the agent, and exits with the agent's status. */
static _Noreturn void run_init(pid_t agent, const sigset_t *signals) {
    for (;;) {
        int number = sigwaitinfo(signals, NULL), status;
        if (number > 0 && number != SIGCHLD) kill(agent, number);
        for (pid_t child; (child = waitpid(-1, &status, WNOHANG)) > 0;) {
            if (child == agent) _exit(WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
        }
    }
}

/* Addresses a variable of systemd to this process if it names process 1. */
static void take_over(const char *variable) {
    const char *value = getenv(variable);
    char own[16];
    snprintf(own, sizeof own, "%d", getpid());
    if (value && strcmp(value, "1") == 0) setenv(variable, own, 1);
}

/* The static program replaces this function, because it is also the command `holdfast`. */
__attribute__((weak)) _Bool holdfast_is_agent(void) { return 1; }

static _Bool began_as_process_1;

_Bool holdfast_began_as_process_1(void) { return began_as_process_1; }

/* Process 1 forks the agent before there are threads. If the agent reaped orphans itself, it would also take the exit statuses of the
   children that its workers wait for. */
__attribute__((constructor)) static void before_main(void) {
    struct sigaction hangup;
    ignored_hangups = sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler == SIG_IGN;
    began_as_process_1 = getpid() == 1;
    if (!began_as_process_1 || !holdfast_is_agent()) return;
    /* With PrivatePIDs=yes, systemd accepts messages only from process 1. Guards still reap the orphans of external programs. */
    if (getenv("SYSTEMD_EXEC_PID") && getenv("NOTIFY_SOCKET")) return;
    sigset_t all, previous;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, &previous);
    signal(SIGCHLD, SIG_DFL);
    pid_t agent = fork();
    if (agent > 0) run_init(agent, &all);
    take_over("LISTEN_PID");
    unsetenv("LISTEN_PIDFDID");
    take_over("WATCHDOG_PID");
    sigprocmask(SIG_SETMASK, &previous, NULL);
}
