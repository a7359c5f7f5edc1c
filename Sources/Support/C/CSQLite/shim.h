#include <sqlite3.h>

/* Sets whether closing a database moves the WAL into it. Swift cannot call the variadic function itself. */
static inline int holdfast_sqlite_checkpoint_on_close(sqlite3 *database, int enabled) {
    return sqlite3_db_config(database, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, !enabled, (int *)0);
}
