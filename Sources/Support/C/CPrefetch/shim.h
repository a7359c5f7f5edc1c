#ifndef HOLDFAST_CPREFETCH_SHIM_H
#define HOLDFAST_CPREFETCH_SHIM_H

/* Starts to load an address into the processor's cache, and returns without waiting. Swift has no function for this. */
static inline void holdfast_prefetch(const void *address) { __builtin_prefetch(address); }

#endif
