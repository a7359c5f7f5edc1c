import HoldfastUtilities
import NIOCore
import NIOPosix

/// The threads that the Raft worker uses: one that writes to the disk, one that encodes snapshots, and the event loop,
/// which also handles the connections to other controllers.
struct RaftThreads: Sendable {
    let eventLoop: any EventLoop
    let disk = NIOThreadPool(numberOfThreads: 1)
    let snapshots = NIOThreadPool(numberOfThreads: 1)

    init(eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
        self.disk.start()
        self.snapshots.start()
        self.snapshots.submit { state in
            guard case .active = state else { return }
            // Lower the priority of the snapshot thread, because clients wait for Raft's event loop, but not for
            // snapshots.
            lowerThreadPriority(niceness: 5)
        }
    }

    /// Ends the threads for the disk and for snapshots. Before that, waits until the event loop has run all tasks that
    /// were submitted to it, because these can still use the two threads.
    func shutDown() async {
        try? await self.eventLoop.submit {}.get()
        try? await self.snapshots.shutdownGracefully()
        try? await self.disk.shutdownGracefully()
    }
}
