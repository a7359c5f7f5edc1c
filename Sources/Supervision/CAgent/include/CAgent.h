/* Whether this process was started with SIGHUP ignored, as under nohup. */
_Bool holdfast_ignored_hangups(void);

/* Makes standard output write each line at once, even to a pipe or the journal. */
void holdfast_flush_each_line(void);
