#ifndef HOLDFAST_CSYSTEMD_SHIM_H
#define HOLDFAST_CSYSTEMD_SHIM_H

// Loads libsystemd when one of its functions is first called. It needs six more libraries, and loading all of them
// would slow down the start of every `holdfast` command. Each function has libsystemd's name with the prefix
// `holdfast_`.

#define SD_JOURNAL_SUPPRESS_LOCATION
#include <dlfcn.h>
#include <errno.h>
#include <systemd/sd-daemon.h>
#include <systemd/sd-journal.h>
#include <systemd/sd-login.h>

static inline void *holdfast_find_in_libsystemd(const char *name, void **cache) {
    void *function = __atomic_load_n(cache, __ATOMIC_ACQUIRE);
    if (function) return function;
    void *library = dlopen("libsystemd.so.0", RTLD_NOW);
    function = library ? dlsym(library, name) : 0;
    __atomic_store_n(cache, function, __ATOMIC_RELEASE);
    return function;
}

// If libsystemd is missing, the function returns -ELIBACC. The compiler checks the arguments against libsystemd's
// header.
#define ON_DEMAND(name, parameters, ...) \
    static inline int holdfast_##name parameters { \
        static void *cache; \
        __typeof__(name) *function = holdfast_find_in_libsystemd(#name, &cache); \
        return function ? function(__VA_ARGS__) : -ELIBACC; \
    }

ON_DEMAND(sd_listen_fds_with_names, (int unset, char ***names), unset, names)
ON_DEMAND(sd_is_socket_inet, (int fd, int family, int type, int listening, uint16_t port), fd, family, type, listening, port)
ON_DEMAND(sd_pid_get_unit, (pid_t pid, char **unit), pid, unit)
ON_DEMAND(sd_pid_get_user_unit, (pid_t pid, char **unit), pid, unit)
ON_DEMAND(sd_journal_sendv, (const struct iovec *fields, int count), fields, count)
ON_DEMAND(sd_journal_open_namespace, (sd_journal **journal, const char *name, int flags), journal, name, flags)
ON_DEMAND(sd_journal_stream_fd, (const char *identifier, int priority, int prefixes), identifier, priority, prefixes)
ON_DEMAND(sd_journal_get_fd, (sd_journal *journal), journal)
ON_DEMAND(sd_journal_next, (sd_journal *journal), journal)
ON_DEMAND(sd_journal_previous, (sd_journal *journal), journal)
ON_DEMAND(sd_journal_wait, (sd_journal *journal, uint64_t timeout), journal, timeout)
ON_DEMAND(sd_journal_seek_head, (sd_journal *journal), journal)
ON_DEMAND(sd_journal_seek_tail, (sd_journal *journal), journal)
ON_DEMAND(sd_journal_seek_realtime_usec, (sd_journal *journal, uint64_t time), journal, time)
ON_DEMAND(sd_journal_seek_cursor, (sd_journal *journal, const char *cursor), journal, cursor)
ON_DEMAND(sd_journal_test_cursor, (sd_journal *journal, const char *cursor), journal, cursor)
ON_DEMAND(sd_journal_get_cursor, (sd_journal *journal, char **cursor), journal, cursor)
ON_DEMAND(sd_journal_get_realtime_usec, (sd_journal *journal, uint64_t *time), journal, time)
ON_DEMAND(sd_journal_add_match, (sd_journal *journal, const void *data, size_t size), journal, data, size)
ON_DEMAND(sd_journal_add_disjunction, (sd_journal *journal), journal)
ON_DEMAND(sd_journal_enumerate_available_data, (sd_journal *journal, const void **data, size_t *size), journal, data, size)
ON_DEMAND(sd_journal_query_unique, (sd_journal *journal, const char *field), journal, field)
ON_DEMAND(sd_journal_enumerate_available_unique, (sd_journal *journal, const void **data, size_t *size), journal, data, size)
#undef ON_DEMAND

static inline void holdfast_sd_journal_close(sd_journal *journal) {
    static void *cache;
    __typeof__(sd_journal_close) *function = holdfast_find_in_libsystemd("sd_journal_close", &cache);
    if (function) function(journal);
}

#endif
