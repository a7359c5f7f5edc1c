/* What Swift cannot express: fork, prctl and signal handlers. */
#ifndef HOLDFAST_CPROCESS_H
#define HOLDFAST_CPROCESS_H

#include <sys/types.h>

/* Added to the number of a signal that the kernel has sent, for example after Ctrl-C. */
#define HOLDFAST_FROM_KERNEL 0x80

/*
 * Handles a signal by writing its number as one byte to `descriptor`, which must be the same in all calls. Does nothing if the
 * process ignores the signal, for example SIGHUP after nohup.
 */
void holdfast_report_signal(int number, int descriptor);

/*
 * After a crash or SIGABRT, writes the backtrace of the affected thread to standard error, and ends the process within a second.
 * After a signal from another process, writes the backtraces of all threads.
 * Swift's own handler takes many seconds, and does not end the process after a SIGABRT from another process.
 */
void holdfast_handle_crashes(void);

/* Makes the caller the parent of each descendant whose own parent ends. */
void holdfast_adopt_orphans(void);

/* Sets the name that ps and pkill use for the caller. */
void holdfast_set_name(const char *name);

/* Returns a non-blocking descriptor that is readable when a child has ended, or -1. All threads must block SIGCHLD. */
int holdfast_child_events(void);

/*
 * Starts a program in the caller's process group, and moves the caller to a new session. The caller must block all signals.
 *
 * The kernel kills the program when the calling thread ends. Like a shell, the child exits with 127 if the program does not exist,
 * and with 126 if it cannot be executed. Returns the process id, or -1 and errno.
 *
 * If `error` is not null, waits until the program runs. If it cannot be executed, stores the errno there instead of printing a message.
 */
pid_t holdfast_start_command(char *const arguments[], int *error);

#endif
