/* A process that is started with this name runs `GuardStarter` instead of main. */
#define HOLDFAST_GUARD_STARTER "guard-starter"

/* The umask with which this process was started. */
unsigned holdfast_initial_umask(void);

/* The soft limit of open files with which this process was started. */
unsigned long holdfast_initial_file_limit(void);

/* Creates a pipe whose ends are closed by exec. Returns the result of pipe2. */
int holdfast_pipe(int ends[2]);

/* Like holdfast_pipe, but opens a pseudo-terminal that is `margin` columns narrower than standard output. */
int holdfast_pseudo_terminal(int ends[2], int margin);

/* Replaces the command line of a forked guard with a name that is not longer, and requests SIGCHLD at the end of its parent. */
void holdfast_become_guard(const char *name);
