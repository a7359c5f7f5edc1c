#include "CCrash.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <sys/uio.h>
#include <unistd.h>

#if __has_include(<execinfo.h>)
#include <execinfo.h>
#else
static int backtrace(void **frames, int size) { return 0; }
#endif

struct plugin {
    char *name;
    uintptr_t start, size;
    struct plugin *next;
};

static struct plugin *_Atomic plugins;
static char *_Atomic record_path;
static struct sigaction previous[NSIG];
static _Thread_local struct iovec worker;
static _Thread_local stack_t signal_stack;

static struct iovec text(const char *characters) { return (struct iovec){(char *)characters, strlen(characters)}; }

static const char *plugin_on_stack(void) {
    void *frames[128];
    int count = plugins ? backtrace(frames, 128) : 0;
    for (int i = 0; i < count; i++) {
        for (struct plugin *plugin = plugins; plugin; plugin = plugin->next) {
            if ((uintptr_t)frames[i] - plugin->start < plugin->size) return plugin->name;
        }
    }
    return "";
}

static void report(int number, const char *problem) {
    struct iovec plugin = text(worker.iov_len ? "" : plugin_on_stack());
    int file = record_path ? open(record_path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600) : -1;
    char digits[] = {'0' + number / 10, '0' + number % 10, '\n', 0};
    (void)!writev(file, (struct iovec[]){text(digits), plugin, text("\n"), worker}, 4);

    /* Do not wait for a log that nobody reads. */
    if (poll(&(struct pollfd){.fd = STDERR_FILENO, .events = POLLOUT}, 1, 100) != 1) return;
    const char *kind = worker.iov_len ? "the worker " : plugin.iov_len ? "the plugin " : "code outside all workers";
    const char *verb = *problem ? " has crashed the process: " : " has crashed the process";
    (void)!writev(STDERR_FILENO, (struct iovec[]){text(kind), worker, plugin, text(verb), text(problem), text("\n")}, 6);
}

static void handle_crash(int number, siginfo_t *info, void *context) {
    static atomic_flag has_crashed = ATOMIC_FLAG_INIT;
    /* If several threads crash at once, give the first one time to write its report. */
    if (atomic_flag_test_and_set(&has_crashed)) poll(NULL, 0, 1000);
    /* A signal from another process, such as the watchdog, says nothing about the thread that receives it. */
    else if (info->si_code > 0 || info->si_pid == getpid()) report(number, "");

    signal(number, SIG_DFL);
    struct sigaction *next = &previous[number];
    if (next->sa_handler != SIG_DFL && next->sa_handler != SIG_IGN) {
        if (next->sa_flags & SA_SIGINFO) next->sa_sigaction(number, info, context);
        else next->sa_handler(number);
    }
    raise(number);
    /* Process 1 ignores its own signals. */
    _exit(128 + number);
}

/* A worker that calls exit also ends all others. */
static void handle_exit(void) {
    if (record_path && worker.iov_len) report(0, "");
}

void holdfast_attribute_crashes(const char *path) {
    static atomic_flag is_installed = ATOMIC_FLAG_INIT;
    if (path) record_path = strdup(path);
    if (atomic_flag_test_and_set(&is_installed)) return;
    atexit(handle_exit);
    static const int crashes[] = {SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGTRAP};
    struct sigaction action = {.sa_sigaction = handle_crash, .sa_flags = SA_SIGINFO | SA_NODEFER | SA_ONSTACK};
    for (size_t i = 0; i < sizeof crashes / sizeof *crashes; i++) sigaction(crashes[i], &action, &previous[crashes[i]]);
}

static void exit_with_failure(int number) { _exit(1); }

void holdfast_crash_process(const char *problem) {
    /* A disk that hangs must not delay the exit. */
    signal(SIGALRM, exit_with_failure);
    setitimer(ITIMER_REAL, &(struct itimerval){.it_value.tv_usec = 200000}, NULL);
    /* The cause can be an outage of the lease's store, so this must not count towards a quarantine. */
    record_path = NULL;
    report(SIGABRT, problem);
    _exit(1);
}

void holdfast_set_worker(const unsigned char *name, long length) { worker = (struct iovec){(void *)name, length}; }

void holdfast_add_plugin(const char *name, const void *start, unsigned long size) {
    /* The first call loads a library, which is not allowed in a signal handler. */
    void *frame;
    backtrace(&frame, 1);
    struct plugin *plugin = malloc(sizeof *plugin);
    if (!plugin) return;
    *plugin = (struct plugin){strdup(name), (uintptr_t)start, size, plugins};
    while (!atomic_compare_exchange_weak(&plugins, &plugin->next, plugin)) {}
}

void holdfast_add_signal_stack(void) {
    signal_stack = (stack_t){.ss_sp = malloc(1 << 17), .ss_size = 1 << 17};
    if (signal_stack.ss_sp) sigaltstack(&signal_stack, NULL);
}

void holdfast_remove_signal_stack(void) {
    signal_stack.ss_flags = SS_DISABLE;
    if (sigaltstack(&signal_stack, NULL) == 0) free(signal_stack.ss_sp);
}
