/* Finds out which worker or plugin has crashed the process. Swift code cannot run in a signal handler. */
#ifndef HOLDFAST_CCRASH_H
#define HOLDFAST_CCRASH_H

/*
 * After a crash, names its worker on standard error, and then calls the previous signal handler. If `path` is not null, also writes three
 * lines to that file: the number of the signal (0 if a worker calls exit), the plugin and the worker. Unknown names are empty.
 */
void holdfast_attribute_crashes(const char *path);

/* Ends the process with the status 1, and reports this like a crash with SIGABRT. `problem` goes to standard error. */
_Noreturn void holdfast_crash_process(const char *problem);

/* Sets the worker that the calling thread runs. The text must stay valid until the next call. A length of 0 means no worker. */
void holdfast_set_worker(const unsigned char *name, long length);

/* Records the addresses of a plugin's code. Thread-safe. */
void holdfast_add_plugin(const char *name, const void *start, unsigned long size);

/* Gives the calling thread a stack for signal handlers, so that they also run after a stack overflow. */
void holdfast_add_signal_stack(void);

/* Frees that stack. */
void holdfast_remove_signal_stack(void);

#endif
