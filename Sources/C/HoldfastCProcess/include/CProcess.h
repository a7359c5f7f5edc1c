/* What Swift cannot express: fork, prctl, signal handlers and the control messages of sockets. */
#ifndef HOLDFAST_CPROCESS_H
#define HOLDFAST_CPROCESS_H

/* Include no header of the C library. In some incremental builds, Swift would attribute its types to this module instead of Glibc. */
#include <stdbool.h>
#include <stddef.h>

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

/* Sets no_new_privs for the calling thread and all processes that it starts. Returns false and sets errno after a failure. */
bool holdfast_forbid_new_privileges(void);

/* Whether this executable has a set-ID bit that would change the ids of the caller. For other files, it asks no file server. */
bool holdfast_would_change_ids(const char *path);

/* Sets the name that ps and pkill use for the caller. */
void holdfast_set_name(const char *name);

/* Returns a non-blocking descriptor that is readable when a child has ended, or -1. All threads must block SIGCHLD. */
int holdfast_child_events(void);

/* A pair of connected sockets that nothing reads or writes. */
typedef struct {
    int first, second;
} holdfast_trigger;

/*
 * Makes the kernel send SIGKILL to a process group when the sockets are closed, also by the end of the caller. The order never applies
 * to a later group with the same id. The group 0 withdraws it. Returns false and sets errno after a failure.
 */
bool holdfast_aim_trigger(holdfast_trigger trigger, int group);

/* Returns a timer that kills the caller, even if it is suspended, or -1 and errno. Children do not inherit it. */
int holdfast_create_kill_timer(void);

/* Sets such a timer to a time of CLOCK_BOOTTIME. The time 0 stops it. */
void holdfast_set_kill_timer(int timer, long milliseconds);

typedef struct {
    unsigned user, group;
    /* The name by which the user's further groups are found, or null for none. */
    const char *name;
} holdfast_credentials;

/*
 * Starts a program in the caller's process group or in a session of its own, and moves the caller to a new session. The caller must
 * block all signals. If `user` is not null, the program runs as that user, and the caller must have only one thread.
 *
 * The kernel kills the program when the calling thread ends. Like a shell, the child exits with 127 if the program does not exist,
 * and with 126 if it cannot be executed. Returns the process id, or -1 and errno.
 *
 * Unless the descriptors of `trigger` are -1, it is aimed at the program's own process group before the program runs.
 *
 * If `error` is not null, waits until the program runs. If it cannot be executed, stores the errno there instead of printing a message.
 */
int holdfast_start_command(char *const arguments[], bool shares_group, const holdfast_credentials *user, holdfast_trigger trigger, int *error);

/* Makes holdfast_start_command give the child its own id in WATCHDOG_PID. */
void holdfast_pass_watchdog_on(void);

/* Calls pidfd_open. Returns a descriptor, or -1 and errno. */
int holdfast_open_process(int process);

/* Returns whether the process of such a descriptor has not been reaped yet, so that its id still refers to it. */
bool holdfast_process_exists(int descriptor);

/* Calls fork. The caller must have only one thread. */
int holdfast_fork(void);

/* Makes `ps` and `pkill -f` see `name` instead of the command line, whose size includes each terminating zero. */
void holdfast_replace_arguments(const char *name, long size);

/* Returns the name of a standard signal without "SIG", or null. */
const char *holdfast_signal_name(int number);

/* Returns the number of SIGRTMIN+offset, or -1. */
int holdfast_realtime_signal(int offset);

/* What the kernel attaches to a message on a Unix socket. */
typedef struct {
    /* The sender, if the socket has the option SO_PASSCRED. */
    int process;
    unsigned user;
    /* The first three descriptors that were passed, or -1. The caller must close them. */
    int descriptors[3];
} holdfast_attachments;

/* Sends a message with three descriptors. Returns the result of sendmsg. */
long holdfast_send_message(int socket, const void *bytes, size_t count, int first, int second, int third);

/* Receives a message without blocking. Returns its whole size, which can exceed `capacity`, or -1 and errno. */
long holdfast_receive_message(int socket, void *bytes, size_t capacity, holdfast_attachments *attachments);

/* The following functions manage an IP address of 4 or 16 bytes. Their results are 0 or an errno. */

/* Checks that a network device exists and has a carrier. */
int holdfast_check_link(const char *device);

/* Checks that the caller may add and announce addresses of this kind. */
int holdfast_check_address_rights(const unsigned char *address, size_t size);

/* Adds or renews an address, which the kernel removes after `seconds`. */
int holdfast_add_address(const char *device, const unsigned char *address, size_t size, int prefix, unsigned seconds, bool *is_new);

/* Removes an address from all devices that have it. */
int holdfast_remove_address(const unsigned char *address, size_t size);

/* Tells the neighbours on an Ethernet that the address is now on this host. */
void holdfast_announce_address(const char *device, const unsigned char *address, size_t size);

#endif
