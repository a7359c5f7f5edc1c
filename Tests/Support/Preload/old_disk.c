/* Changes what a program learns from the disk, while certain files exist in its working directory. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Whether `failing` is a link that names this file, and the read is not one of the log's first block, which is cached. */
static int fails(int file, off_t offset) {
    char link[32], path[4096] = "", failing[64] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink("failing", failing, sizeof failing - 1) < 0 || readlink(link, path, sizeof path - 1) < 0) return 0;
    const char *name = strrchr(path, '/');
    return name && strcmp(name + 1, failing) == 0 && (offset >= 4096 || strcmp(failing, "raft.db") != 0);
}

ssize_t pread64(int file, void *bytes, size_t count, off_t offset) {
    if (!fails(file, offset)) return syscall(SYS_pread64, file, bytes, count, offset);
    errno = EIO;
    return -1;
}

ssize_t pread(int file, void *bytes, size_t count, off_t offset) { return pread64(file, bytes, count, offset); }

/* Reports no creation times while `old-kernel` exists. */
int statx(int folder, const char *path, int flags, unsigned mask, struct statx *status) {
    int result = (int)syscall(SYS_statx, folder, path, flags, mask, status);
    if (result == 0 && access("old-kernel", F_OK) == 0) status->stx_mask &= ~STATX_BTIME;
    return result;
}
