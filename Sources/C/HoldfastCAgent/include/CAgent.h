/* Whether this process was started with SIGHUP ignored, as under nohup. */
_Bool holdfast_ignored_hangups(void);

/* Makes standard output write each line at once, even to a pipe or the journal. */
void holdfast_flush_each_line(void);

/* Whether this program was started as process 1. The agent may then be a child of that process, which exits when the agent does. */
_Bool holdfast_began_as_process_1(void);
