#ifndef CFILES_H
#define CFILES_H

#include <stdint.h>

/*
 * Reads the inode of a file, and the time of its creation in nanoseconds since 1970. The time is 0 if the file system does not
 * store it. Returns 0, or -1 and errno. Swift's module for the C library does not declare statx.
 */
int holdfast_file_identity(const char *path, uint64_t *inode, uint64_t *birth);

/* Creates a file in memory, and returns its descriptor, or -1 and errno. That module does not declare memfd_create either. */
int holdfast_memory_file(const char *name);

#endif
