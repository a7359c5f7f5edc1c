#define _GNU_SOURCE
#include "CWorkerGuard.h"

#include <errno.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

void holdfast_run_worker_guard(void);

/* Runs before main, so that any program can be its own guard, even a test runner. */
__attribute__((constructor)) static void become_guard(void) {
    if (strcmp(program_invocation_name, HOLDFAST_WORKER_GUARD) != 0) return;
    /* A program with more privileges than its caller must not run the caller's commands. */
    if (getauxval(AT_SECURE)) _exit(126);
    holdfast_run_worker_guard();
}
