#define _GNU_SOURCE
#include "CWorkerGuard.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <termios.h>
#include <unistd.h>

void holdfast_run_guard_starter(int socket);

static mode_t initial_umask;
static struct rlimit initial_file_limit;

mode_t holdfast_initial_umask(void) { return initial_umask; }

rlim_t holdfast_initial_file_limit(void) { return initial_file_limit.rlim_cur; }

int holdfast_pipe(int ends[2]) { return pipe2(ends, O_CLOEXEC); }

int holdfast_pseudo_terminal(int ends[2], int margin) {
    int flags = O_RDWR | O_NOCTTY | O_CLOEXEC, reader = posix_openpt(flags);
    if (reader < 0) return -1;
    int writer = unlockpt(reader) == 0 ? ioctl(reader, TIOCGPTPEER, flags) : -1;
    if (writer < 0) {
        close(reader);
        return -1;
    }
    struct termios modes;
    tcgetattr(writer, &modes);
    modes.c_oflag &= ~OPOST;
    tcsetattr(writer, TCSANOW, &modes);
    struct winsize size;
    if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_col < 2 * margin) size = (struct winsize){24, 80 + margin};
    size.ws_col -= margin;
    ioctl(writer, TIOCSWINSZ, &size);
    ends[0] = reader;
    ends[1] = writer;
    return 0;
}

void holdfast_become_guard(const char *name) {
    strncpy(program_invocation_name, name, strlen(program_invocation_name));
    prctl(PR_SET_PDEATHSIG, SIGCHLD);
}

/* Runs before main, so that any program can start its own guards, even a test runner. */
__attribute__((constructor)) static void before_main(int count, char **arguments) {
    initial_umask = umask(0077);
    umask(initial_umask);
    getrlimit(RLIMIT_NOFILE, &initial_file_limit);
    if (strcmp(program_invocation_name, HOLDFAST_GUARD_STARTER) != 0 || count != 2) return;
    /* A program with more privileges than its caller must not run the caller's commands. */
    if (getauxval(AT_SECURE)) _exit(126);
    holdfast_run_guard_starter(atoi(arguments[1]));
}
