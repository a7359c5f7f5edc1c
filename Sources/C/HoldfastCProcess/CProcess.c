#define _GNU_SOURCE
#include "CProcess.h"

#include <dirent.h>
#include <errno.h>
#include <execinfo.h>
#include <fcntl.h>
#include <grp.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

/* With PrivatePIDs=yes, systemd 257 addresses its variables to the id that process 1 has outside its namespace. The priority runs this
   before other constructors. Otherwise sd_watchdog_enabled(3) finds no watchdog, and systemd kills the service. */
__attribute__((constructor(101))) static void correct_process_ids(void) {
    const char *outer = getenv("SYSTEMD_EXEC_PID");
    if (getpid() != 1 || !outer) return;
    /* Since systemd 259, this variable identifies that outer process too. */
    const char *listener = getenv("LISTEN_PID");
    if (listener && strcmp(listener, outer) == 0) unsetenv("LISTEN_PIDFDID");
    static const char *const names[] = {"WATCHDOG_PID", "LISTEN_PID", "SYSTEMD_EXEC_PID"};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        const char *value = getenv(names[i]);
        if (value && strcmp(value, outer) == 0) setenv(names[i], "1", 1);
    }
}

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

bool holdfast_forbid_new_privileges(void) { return prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) == 0; }

void holdfast_set_name(const char *name) { prctl(PR_SET_NAME, name); }

int holdfast_child_events(void) {
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGCHLD);
    return signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC);
}

static void write_error(const char *text) { (void)!write(STDERR_FILENO, text, strlen(text)); }

/* The thread that has most recently finished writing its backtrace. */
static atomic_int finished_thread;

static void write_backtrace(int unused) {
    (void)unused;
    char name[16] = "";
    prctl(PR_GET_NAME, name);
    write_error("thread ");
    write_error(name);
    write_error(":\n");
    void *frames[64];
    /* Omit the frame of this function. */
    backtrace_symbols_fd(frames + 1, backtrace(frames, 64) - 1, STDERR_FILENO);
    finished_thread = gettid();
}

/* Makes up to 500 other threads write their backtraces, one at a time. Uses SIGSYS, because libdispatch blocks most signals. */
static void write_other_backtraces(void) {
    static _Alignas(struct dirent64) char entries[16384];
    signal(SIGSYS, write_backtrace);
    ssize_t size = getdents64(open("/proc/self/task", O_RDONLY), entries, sizeof entries);
    for (ssize_t offset = 0; offset < size;) {
        struct dirent64 *entry = (struct dirent64 *)(entries + offset);
        offset += entry->d_reclen;
        pid_t thread = atoi(entry->d_name);
        if (thread == gettid() || tgkill(getpid(), thread, SIGSYS) != 0) continue;
        for (int wait = 0; wait < 50 && finished_thread != thread; wait++) poll(NULL, 0, 1);
        if (finished_thread == thread) continue;
        write_error("no response from thread ");
        write_error(entry->d_name);
        write_error("\n");
    }
}

/* Process 1 needs this, because it ignores signals without a handler. */
static void exit_after_signal(int number) { _exit(128 + number); }

static void report_crash(int number, siginfo_t *info, void *context) {
    (void)context;
    /* Standard error can block. SIGALRM then ends the process. */
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGALRM);
    pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
    signal(SIGALRM, getpid() == 1 ? exit_after_signal : SIG_DFL);
    alarm(1);
    write_error("killed by SIG");
    write_error(sigabbrev_np(number));
    write_error(", backtrace:\n");
    write_backtrace(0);
    /* A signal from another process, such as the watchdog, usually arrives in an idle thread. */
    if (info->si_code <= 0 && info->si_pid != getpid()) write_other_backtraces();
    raise(number);
    exit_after_signal(number);
}

void holdfast_handle_crashes(void) {
    /* The first call loads a library, which is not allowed in a signal handler. */
    void *frame;
    backtrace(&frame, 1);
    static const int crashes[] = {SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGTRAP};
    struct sigaction action = {.sa_sigaction = report_crash, .sa_flags = SA_SIGINFO | SA_RESETHAND | SA_NODEFER | SA_ONSTACK};
    for (size_t i = 0; i < sizeof crashes / sizeof *crashes; i++) sigaction(crashes[i], &action, NULL);
}

static bool become(const holdfast_credentials *user) {
    int result = user->name ? initgroups(user->name, user->group) : setgroups(0, NULL);
    return result == 0 && setgid(user->group) == 0 && setuid(user->user) == 0;
}

/* The variables that address activated sockets and the watchdog to a process; see sd_listen_fds(3) and sd_watchdog_enabled(3). The child
   appends its own id. */
static char listen_variable[32] = "LISTEN_PID=", watchdog_variable[32] = "WATCHDOG_PID=";

void holdfast_pass_watchdog_on(void) { putenv(watchdog_variable); }

/* Puts that variable into the environment if the sockets are addressed to the caller's parent. */
static void pass_sockets_on(void) {
    const char *owner = getenv("LISTEN_PID");
    if (!owner || atoi(owner) != getppid()) return;
    putenv(listen_variable);
    unsetenv("LISTEN_PIDFDID");
}

static void append_own_id(char *variable) {
    char *end = variable + strlen(variable);
    for (pid_t rest = getpid(); rest > 0; rest /= 10) end++;
    for (pid_t rest = getpid(); rest > 0; rest /= 10) *--end = '0' + rest % 10;
}

/* Runs in the child. If the parent has several threads, only async-signal-safe functions are allowed. */
static void execute(char *const arguments[], const holdfast_credentials *user, pid_t parent, int ready[2], int returns_error) {
    /* A change of the user clears the parent-death signal, so it must come first. */
    int user_error = user && !become(user) ? errno : 0;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    /* Wait until the parent has left the process group. A SIGKILL for the group then cannot end the parent. */
    char byte;
    close(ready[1]);
    if (read(ready[0], &byte, 1) != 1 || getppid() != parent) _exit(1);
    signal(SIGPIPE, SIG_DFL);
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    append_own_id(listen_variable);
    append_own_id(watchdog_variable);
    errno = user_error;
    if (!user_error) execvp(arguments[0], arguments);
    if (returns_error && write(ready[0], &errno, sizeof errno) > 0) _exit(126);
    int missing = errno == ENOENT;
    write_error(missing ? "holdfast: command not found: " : "holdfast: cannot execute ");
    write_error(arguments[0]);
    write_error("\n");
    _exit(missing ? 127 : 126);
}

pid_t holdfast_start_command(char *const arguments[], bool shares_group, const holdfast_credentials *user, holdfast_trigger trigger, int *error) {
    int ready[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ready) != 0) return -1;
    pass_sockets_on();
    pid_t parent = getpid(), child = fork();
    if (child == 0 && !shares_group) setsid();
    if (child == 0) execute(arguments, user, parent, ready, error != NULL);
    if (child > 0) {
        setsid();
        if (trigger.first >= 0) holdfast_aim_trigger(trigger, child);
        /* Pass on the signals that the terminal sent to the process group before the child existed. */
        static const int from_terminal[] = {SIGHUP, SIGINT, SIGQUIT, SIGTSTP};
        sigset_t pending;
        sigpending(&pending);
        for (size_t i = 0; i < sizeof from_terminal / sizeof *from_terminal; i++) {
            if (shares_group && sigismember(&pending, from_terminal[i])) kill(child, from_terminal[i]);
        }
        (void)!write(ready[1], "", 1);
    }
    close(ready[0]);
    if (error) (void)!read(ready[1], error, sizeof *error);
    close(ready[1]);
    return child;
}

int holdfast_open_process(pid_t process) { return syscall(SYS_pidfd_open, process, 0); }

bool holdfast_process_exists(int descriptor) { return syscall(SYS_pidfd_send_signal, descriptor, 0, NULL, 0) == 0 || errno == EPERM; }

pid_t holdfast_fork(void) { return fork(); }

void holdfast_replace_arguments(const char *name, long size) { strncpy(program_invocation_name, name, size - 1); }

const char *holdfast_signal_name(int number) { return sigabbrev_np(number); }

int holdfast_realtime_signal(int offset) { return offset >= 0 && offset <= SIGRTMAX - SIGRTMIN ? SIGRTMIN + offset : -1; }

bool holdfast_would_change_ids(const char *path) {
    struct statx file;
    if (statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_MODE | STATX_UID | STATX_GID, &file) != 0) return false;
    bool sets_user = (file.stx_mode & S_ISUID) && file.stx_uid != geteuid();
    bool sets_group = (file.stx_mode & S_ISGID) && (file.stx_mode & S_IXGRP) && file.stx_gid != getegid();
    struct statvfs mount;
    return (sets_user || sets_group) && statvfs(path, &mount) == 0 && !(mount.f_flag & ST_NOSUID);
}
