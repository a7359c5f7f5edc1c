import HoldfastUtilities
import Logging
import UnixSignals

extension Engine {
    /// Runs the engine as the main part of a program, and then ends the process. SIGTERM, SIGINT and SIGQUIT shut the
    /// engine down. If another signal arrives at least a second after the first, the workers are stopped without
    /// finishing their current work.
    ///
    /// The exit status is 0 after a clean shutdown. After a failed stop or an error that ends the engine, it is
    /// `EngineError.exitStatus`. If a worker crashes the process, a line on standard error names that worker.
    ///
    /// To run the engine together with other services, use a `ServiceGroup` and call `exit` with
    /// `EngineError.exitStatus`.
    public func runAndExit() async -> Never {
        await self.runAndExit { error in
            if let error { self.runner.logger.critical("\(error)") }
            return error?.exitStatus ?? 0
        }
    }

    /// The threads of the workers. Tasks on them continue even if other code blocks all of Swift's threads.
    package static var threads: any TaskExecutor { WorkerThreads.shared }

    /// Whether `runAndExit` has received a signal. If so, another signal forces the shutdown.
    package static var hasReceivedSignal: Bool { Self.firstSignal.withLock { $0 != nil } }

    private static let firstSignal = Locked<ContinuousClock.Instant?>(nil)

    /// Runs the engine until it ends or a signal shuts it down, and then ends the process.
    ///
    /// - Parameter flush: called before `finish`, without a time limit. A signal cancels it.
    /// - Parameter finish: called when the engine has ended. Returns the exit status.
    package func runAndExit(
        flush: @escaping @Sendable () async -> Void = {},
        finish: @escaping @Sendable (EngineError?) async -> Int32
    ) async -> Never {
        reportCrashes()
        Task(executorPreference: Self.threads) {
            let signals = await UnixSignalsSequence(trapping: .sigterm, .sigint, .sigquit)
            let flushing = Locked<Task<Void, Never>?>(nil)
            Task.detached(executorPreference: Self.threads) {
                for await _ in signals {
                    let first = Self.firstSignal.withLock { $0 }
                    Self.firstSignal.withLock { $0 = first ?? .now }
                    // Signals within a second count as one request, because programs such as `timeout` signal both the
                    // process and its process group.
                    let isRepeated = .now - (first ?? .now) >= .seconds(1)
                    if isRepeated || first == nil { flushing.withLock { $0 }?.cancel() }
                    self.runner.post(.shutdown(isRepeated ? .cancelled : .graceful))
                }
            }
            var failure: EngineError?
            do { try await self.run() } catch { failure = error as? EngineError }
            let task = Task(executorPreference: Self.threads, operation: flush)
            flushing.withLock { $0 = task }
            await task.value
            self.runner.endProcess(failure?.exitStatus ?? 0) { [failure] in await finish(failure) }
        }
        // Wait until the process ends.
        while true { await withUnsafeContinuation { (_: UnsafeContinuation<Void, Never>) in } }
    }
}

extension EngineRunner {
    /// Ends the process after 5 seconds if other code blocks all of Swift's threads. The caller of `run` could then
    /// never continue, and the process would never end.
    ///
    /// Call this only if the engine has abandoned a worker that did not end in time. Without such a worker, threads
    /// that do not respond are probably only busy, and the process must not be ended.
    func endProcessIfBlocked(_ error: EngineError?) {
        let exiting = EngineThread.shared.call(after: .seconds(5)) {
            let problem = "the process exits, because all of Swift's threads are blocked"
            let status = error?.exitStatus ?? 1
            self.endProcess(status) {
                self.logger.critical("\(problem)")
                return status
            }
        }
        // This task cancels the exit. It can run only if one of Swift's threads is free. Swift has separate threads for
        // each priority, so give the task the same priority as the caller of `run`.
        Task.detached(priority: self.callerPriority) { EngineThread.shared.cancel(exiting) }
    }

    /// Ends the process with the exit status that `finish` returns. If `finish` or a function that was registered with
    /// `atexit` blocks, the process ends after 5 seconds. The exit status is `status` if `finish` has not returned by
    /// then.
    fileprivate nonisolated func endProcess(_ status: Int32, _ finish: @escaping @Sendable () async -> Int32) {
        let known = Locked(status)
        _ = EngineThread.shared.call(after: .seconds(5)) { exitProcessImmediately(known.withLock { $0 }) }
        Task.detached(executorPreference: WorkerThreads.shared) {
            let result = await finish()
            known.withLock { $0 = result }
            exitProcess(result)
        }
    }
}
