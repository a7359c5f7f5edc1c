#ifndef HOLDFAST_CRAFT_SHIM_H
#define HOLDFAST_CRAFT_SHIM_H

// Scripts/setup-libraft provides the header and the library. This path and the library's special name in
// module.modulemap keep the build from using parts of another installed version.
#if !__has_include("../../../.build-tools/libraft/raft.h")
#error "libraft is missing: run 'make setup' in Holdfast's directory."
#else
#include "../../../.build-tools/libraft/raft.h"

// Version 0.22.0 has other types and event numbers, and later commits change which side frees memory.
#if !defined(RAFT_VERSION_NUMBER) || RAFT_VERSION_NUMBER != 2201
#error "Holdfast works only with libraft 0.22.1: run 'make setup' in Holdfast's directory."
#endif
#endif

#endif
