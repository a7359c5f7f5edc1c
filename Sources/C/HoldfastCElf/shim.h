#ifndef HOLDFAST_CELF_SHIM_H
#define HOLDFAST_CELF_SHIM_H

#include <gelf.h>

#endif
