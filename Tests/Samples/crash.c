/* With LD_PRELOAD, crashes an agent inside the next worker that starts a program, once the file crash-now exists. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int socketpair(int domain, int type, int protocol, int descriptors[2]) {
    if (unlink("crash-now") == 0) abort();
    return syscall(SYS_socketpair, domain, type, protocol, descriptors);
}
