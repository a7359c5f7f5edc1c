/* The static program contains glibc, and must not load any shared library. Such a library would bring the image's own C library
   into the process, and two different versions crash together. */
#define _GNU_SOURCE
#include "CStatic.h"

#include <errno.h>
#include <nss.h>
#include <stddef.h>
#include <string.h>

bool holdfast_is_agent(void) { return strstr(program_invocation_short_name, "agent") != NULL; }

/* The linker sends all calls of dlopen here. Holdfast then behaves as on a host without libsystemd. */
void *__wrap_dlopen(const char *path, int flags) { return NULL; }

/* The image's nsswitch.conf can name modules, which are shared libraries. Use only the sources that are built into glibc.
   The priority runs this before the constructor that starts guards, because guards look up users. */
__attribute__((constructor(101))) static void use_built_in_sources(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
    __nss_configure_lookup("group", "files");
    __nss_configure_lookup("initgroups", "files");
}
