/* The name of a guard process. A program that is started under this name runs `WorkerGuard` instead of its own main function. */
#define HOLDFAST_WORKER_GUARD "worker-guard"
