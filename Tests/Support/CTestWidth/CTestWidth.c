#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

// Swift Testing 6.3 starts all tests at once, unless this variable is set. Tests that compute would then occupy all
// threads, and the time-outs of the others would expire. With one test for each processor, each test has a thread.
__attribute__((constructor)) static void limit_parallel_tests(void) {
    char width[24];
    snprintf(width, sizeof width, "%ld", sysconf(_SC_NPROCESSORS_ONLN));
    setenv("SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH", width, 0);
}
