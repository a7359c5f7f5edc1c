import Logging
import UnixSignals

#if canImport(Darwin)
    import Darwin
#elseif canImport(Musl)
    import Musl
#else
    import Glibc
#endif

extension Engine {
    /// Runs the engine as the main part of a program, and then ends the process. SIGTERM and SIGINT shut the engine down.
    /// After a second signal, workers stop without finishing their current work.
    ///
    /// The exit status is 0 after a shutdown. After an error that ends the engine, it is `EngineError.exitStatus`.
    ///
    /// To run the engine together with other services, use a `ServiceGroup` and call `exit` with
    /// `EngineError.exitStatus`.
    public nonisolated func runAndExit() async -> Never {
        // These tasks use the threads of the workers, so that they continue even if other code blocks all of Swift's
        // threads.
        Task.detached(executorPreference: WorkerThreads.shared) {
            let signals = await UnixSignalsSequence(trapping: .sigterm, .sigint)
            Task.detached(executorPreference: WorkerThreads.shared) {
                var kind = ShutdownKind.graceful
                for await _ in signals {
                    self.post(.shutdown(kind))
                    kind = .cancelled
                }
            }
            do {
                try await self.run()
                self.endProcess(EXIT_SUCCESS)
            } catch {
                self.endProcess((error as? EngineError)?.exitStatus ?? EXIT_FAILURE, because: "\(error)")
            }
        }
        // Wait until the process ends.
        while true { await withUnsafeContinuation { (_: UnsafeContinuation<Void, Never>) in } }
    }

    /// Ends the process after 5 seconds if other code blocks all of Swift's threads. The caller of `run` could then
    /// never continue, and the process would never end.
    ///
    /// Call this only if a worker was abandoned. Otherwise, Swift's threads are probably busy and not blocked.
    func endProcessIfBlocked(_ error: EngineError?) {
        let exiting = EngineThread.shared.call(after: .seconds(5)) {
            let problem = "the engine ends the process, because all of Swift's threads are blocked"
            self.endProcess(error?.exitStatus ?? EXIT_FAILURE, because: problem)
        }
        // This task runs on the same threads as the caller of `run`. Swift has separate threads for each priority.
        Task.detached(priority: self.callerPriority) { EngineThread.shared.cancel(exiting) }
    }

    /// Logs the problem and ends the process. This takes at most 5 seconds, even if the log handler or a function that
    /// was registered with `atexit` blocks.
    private nonisolated func endProcess(_ status: Int32, because problem: String? = nil) {
        _ = EngineThread.shared.call(after: .seconds(5)) { _exit(status) }
        Task.detached(executorPreference: WorkerThreads.shared) {
            if let problem { self.logger.critical("\(problem)") }
            exit(status)
        }
    }
}

extension EngineError {
    /// The status with which the process should exit after this error. It is the code of
    /// `RestartPolicy.Exhausted.endEngine(code:)`, or the status of an `ExitStatusError`, otherwise 1.
    public var exitStatus: Int32 {
        switch self {
        case .budgetSpent(_, let code, _): code
        case .fatal(_, let error as any ExitStatusError): error.exitStatus
        default: EXIT_FAILURE
        }
    }
}

/// An error that determines the exit status of the process if it ends the engine. See `Verdict.fatal(_:)`.
public protocol ExitStatusError: Error {
    /// The exit status, for example 78 for an invalid configuration.
    var exitStatus: Int32 { get }
}
