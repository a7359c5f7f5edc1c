#ifndef HOLDFAST_CYAML_SHIM_H
#define HOLDFAST_CYAML_SHIM_H

#include <yaml.h>

#endif
