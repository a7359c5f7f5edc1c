import Glibc

/// Occupies all of Swift's threads until the current task is cancelled. Appends the time of each step to the file `steps`.
///
/// - Parameter computes: whether the threads use the processor. Otherwise they block in short sleeps.
func work(computes: Bool) async {
    let file = open("steps", O_WRONLY | O_CREAT | O_APPEND, 0o600)
    defer { close(file) }
    await withDiscardingTaskGroup { group in
        for _ in 0..<sysconf(Int32(_SC_NPROCESSORS_ONLN)) {
            // A preference of nil would keep the executor of an engine's worker.
            group.addTask(executorPreference: globalConcurrentExecutor) {
                while case let start = seconds(), !Task.isCancelled {
                    let line = "\(start)\n"
                    write(file, line, line.utf8.count)
                    while seconds() < start + 0.02 { if !computes { usleep(20_000) } }
                }
            }
        }
    }
}

private func seconds() -> Double {
    var time = timespec()
    clock_gettime(CLOCK_MONOTONIC, &time)
    return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
}
