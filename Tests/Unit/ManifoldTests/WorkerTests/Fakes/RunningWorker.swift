import DependencyEngine
import HoldfastController
import HoldfastUtilities
import Logging

/// Runs a worker without an engine.
struct RunningWorker: Sendable {
    private let task: Task<Void, any Error>
    private let raiseStop: @Sendable () -> Void
    private let isReadyBox: Locked<Bool>

    init(_ worker: any Worker) {
        let (stop, raiseStop) = StopSignal.standalone()
        let isReady = Locked(false)
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let context = WorkerContext.standalone(
            logger: logger,
            stop: stop,
            ready: { isReady.withLock { $0 = true } }
        )
        self.raiseStop = raiseStop
        self.isReadyBox = isReady
        self.task = Task { try await worker.run(context) }
    }

    var isReady: Bool { self.isReadyBox.withLock { $0 } }

    /// Asks the worker to stop, and waits until it has ended.
    func stop() async throws {
        self.raiseStop()
        try await self.task.value
    }

    /// Waits until the worker ends without being asked to stop, for example because of an error.
    func end() async -> Result<Void, any Error> { await self.task.result }
}
