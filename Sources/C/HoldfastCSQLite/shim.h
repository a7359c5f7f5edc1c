#include <sqlite3.h>

/* Sets whether closing a database moves the WAL into it. Swift cannot call the variadic function itself. */
static inline int holdfast_sqlite_checkpoint_on_close(sqlite3 *database, int enabled) {
    return sqlite3_db_config(database, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, !enabled, (int *)0);
}

/* Returns the latest error that the system has reported for the database's file or for its WAL, or 0. */
static inline int holdfast_sqlite_file_error(sqlite3 *database) {
    int error = 0;
    sqlite3_file *wal = 0;
    sqlite3_file_control(database, "main", SQLITE_FCNTL_LAST_ERRNO, &error);
    sqlite3_file_control(database, "main", SQLITE_FCNTL_JOURNAL_POINTER, &wal);
    if (error == 0 && wal && wal->pMethods) wal->pMethods->xFileControl(wal, SQLITE_FCNTL_LAST_ERRNO, &error);
    return error;
}
