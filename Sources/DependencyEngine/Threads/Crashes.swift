import HoldfastCCrash

/// Installs signal handlers that name the worker when the process crashes.
func reportCrashes() { holdfast_attribute_crashes(nil) }

/// Gives the current thread a separate stack for the crash handlers while `body` runs, so that they also work after a
/// stack overflow.
func withSignalStack(_ body: () -> Void) {
    holdfast_add_signal_stack()
    defer { holdfast_remove_signal_stack() }
    body()
}

/// Calls `body`. If this thread crashes in the meantime, the report names `worker`. Calls must not be nested.
package func attributingCrashes<Result>(to worker: String, _ body: () -> Result) -> Result {
    var worker = worker
    return worker.withUTF8 { name in
        holdfast_set_worker(name.baseAddress, name.count)
        defer { holdfast_set_worker(nil, 0) }
        return body()
    }
}

/// Ends the process at once, and names `worker` in the log. This does not count towards a quarantine.
func crashProcess(because problem: String, worker: String?) -> Never {
    attributingCrashes(to: worker ?? "") { () -> Never in holdfast_crash_process(problem) }
}
