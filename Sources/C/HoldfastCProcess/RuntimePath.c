/* After a crash, Swift's runtime runs the program swift-backtrace, which it searches near its own file. If the runtime is linked into
   our program, it takes that file's path from argv[0]. After a start through the PATH, it would search the current directory, which
   other users may be able to write. */
#include <limits.h>
#include <string.h>
#include <unistd.h>

/* Computes the directory for the search at its first call, and keeps it. */
__attribute__((weak)) const char *swift_getRootPath(void);

/* The priority runs this before the runtime's own constructor. glibc passes the arguments of `main` to each constructor. */
__attribute__((constructor(101))) static void fix_runtime_path(int count, char **arguments) {
    if (!swift_getRootPath || count < 1) return;
    /* The prefix is for a program in the root directory, for which the runtime would choose the current directory too. */
    char path[PATH_MAX + 3] = "/.";
    if (readlink("/proc/self/exe", path + 2, PATH_MAX) < 0) strcpy(path, "/proc/self/exe");
    char *original = arguments[0];
    arguments[0] = path;
    swift_getRootPath();
    arguments[0] = original;
}
