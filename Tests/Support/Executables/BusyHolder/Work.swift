import Glibc

// The settings of a fault test, which come from environment variables. Tests/Programs/Faults/holder_programs.py
// describes these variables, and the files through which the test controls this program.

enum Scenario {
    static let seconds = Int(Self.variable("LEASE_SECONDS")) ?? 15
    static let leases = (0..<(Int(Self.variable("LEASE_COUNT")) ?? 1)).map { "\(Self.variable("LEASE_PREFIX"))\($0)" }
    /// The environment variable `LOAD`. If it is `computing` or `blocking`, the work occupies all of Swift's threads.
    static let load = Self.variable("LOAD")

    static func variable(_ name: String) -> String { getenv(name).map { String(cString: $0) } ?? "" }
}

private let steps = open("steps", O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o600)
private let pause = Duration.milliseconds(Scenario.leases.count > 100 ? 1_000 : 100)

var isStopped: Bool { access("stop", F_OK) == 0 }

/// Waits while the file `stop` exists.
func untilStarted() async throws {
    try Task.checkCancellation()
    while isStopped { try await Task.sleep(for: pause) }
}

/// Simulates work under a lease, by repeatedly appending a line to the file `steps`. Ends when the current task is
/// cancelled, or when the file `stop` exists.
func work(_ lease: String, token: UInt64) async {
    await withDiscardingTaskGroup { group in
        for _ in 0..<(Scenario.load.isEmpty ? 1 : sysconf(Int32(_SC_NPROCESSORS_ONLN))) {
            // Name the global executor explicitly. With a preference of nil, the task would inherit the executor of the
            // engine's worker.
            group.addTask(executorPreference: globalConcurrentExecutor) {
                while case let start = seconds(), !Task.isCancelled, !isStopped {
                    let line = "\(lease) \(token) \(start)\n"
                    write(steps, line, line.utf8.count)
                    switch Scenario.load {
                    case "computing": while seconds() < start + 0.02 {}
                    case "blocking": usleep(20_000)
                    default: try? await Task.sleep(for: pause)
                    }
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
