#define _GNU_SOURCE
#include "CProcess.h"

#include <errno.h>
#include <execinfo.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <unistd.h>

static int signal_descriptor = -1;

static void write_signal(int number, siginfo_t *info, void *context) {
    (void)context;
    int saved = errno;
    unsigned char byte = number | (info->si_code == SI_KERNEL ? HOLDFAST_FROM_KERNEL : 0);
    (void)!write(signal_descriptor, &byte, 1);
    errno = saved;
}

void holdfast_report_signal(int number, int descriptor) {
    struct sigaction old, action = {.sa_sigaction = write_signal, .sa_flags = SA_SIGINFO | SA_RESTART};
    if (sigaction(number, NULL, &old) != 0 || old.sa_handler == SIG_IGN) return;
    signal_descriptor = descriptor;
    sigaction(number, &action, NULL);
}

void holdfast_adopt_orphans(void) { prctl(PR_SET_CHILD_SUBREAPER, 1); }

void holdfast_set_name(const char *name) { prctl(PR_SET_NAME, name); }

int holdfast_child_events(void) {
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGCHLD);
    return signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC);
}

static void write_error(const char *text) { (void)!write(STDERR_FILENO, text, strlen(text)); }

static void report_crash(int number) {
    /* Standard error can block. SIGALRM then ends the process. */
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGALRM);
    pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
    signal(SIGALRM, SIG_DFL);
    alarm(1);
    write_error("ended by SIG");
    write_error(sigabbrev_np(number));
    write_error(", backtrace:\n");
    void *frames[64];
    backtrace_symbols_fd(frames, backtrace(frames, 64), STDERR_FILENO);
    raise(number);
}

void holdfast_handle_crashes(void) {
    /* The first call loads a library, which is not allowed in a signal handler. */
    void *frame;
    backtrace(&frame, 1);
    static const int crashes[] = {SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGQUIT, SIGSEGV, SIGTRAP};
    struct sigaction action = {.sa_handler = report_crash, .sa_flags = SA_RESETHAND | SA_NODEFER | SA_ONSTACK};
    for (size_t i = 0; i < sizeof crashes / sizeof *crashes; i++) sigaction(crashes[i], &action, NULL);
}

/* Runs in the child. Between fork and exec, only async-signal-safe functions are allowed. */
static void execute(char *const arguments[], pid_t parent, int ready[2]) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    /* Wait until the parent has left the process group. A SIGKILL for the group then cannot end the parent. */
    char byte;
    close(ready[1]);
    if (read(ready[0], &byte, 1) != 1 || getppid() != parent) _exit(1);
    signal(SIGPIPE, SIG_DFL);
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    execvp(arguments[0], arguments);
    int missing = errno == ENOENT;
    write_error(missing ? "holdfast: command not found: " : "holdfast: cannot execute ");
    write_error(arguments[0]);
    write_error("\n");
    _exit(missing ? 127 : 126);
}

pid_t holdfast_start_command(char *const arguments[]) {
    int ready[2];
    if (pipe2(ready, O_CLOEXEC) != 0) return -1;
    pid_t parent = getpid(), child = fork();
    if (child == 0) execute(arguments, parent, ready);
    if (child > 0) {
        setsid();
        /* Pass on the signals that the terminal sent to the process group before the child existed. */
        static const int from_terminal[] = {SIGHUP, SIGINT, SIGQUIT, SIGTSTP};
        sigset_t pending;
        sigpending(&pending);
        for (size_t i = 0; i < sizeof from_terminal / sizeof *from_terminal; i++) {
            if (sigismember(&pending, from_terminal[i])) kill(child, from_terminal[i]);
        }
        (void)!write(ready[1], "", 1);
    }
    close(ready[0]);
    close(ready[1]);
    return child;
}
