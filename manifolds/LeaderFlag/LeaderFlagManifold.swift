package import DependencyEngine
import HoldfastController

extension Manifold {
    /// Provides a flag that is available only while this controller is the leader. Workers that require it run only on
    /// the leader.
    package static func leaderFlag() -> Manifold {
        Manifold(.leaderFlag, needs: .raft) { raft in
            LeaderFlagWorker(raft: raft)
        } provides: {
            $0.flag
        }
        .readiness(.signalled)
        // This worker restarts whenever the controller loses the leadership, and the engine delays repeated restarts.
        // Limit that delay to a second, because the workers that only the leader runs cannot start without this
        // worker's flag.
        .restart(RestartPolicy(maximumDelay: .seconds(1)))
    }
}

/// Becomes ready when this controller is the leader and accepts operations.
///
/// When the leadership ends, this worker throws `Verdict.bounce`. The engine then stops the workers that require the
/// flag, and restarts this worker. The new worker waits until this controller becomes the leader again.
struct LeaderFlagWorker: Worker {
    let raft: any RaftService
    let flag = LeaderFlag(term: 0)

    func run(_ context: WorkerContext) async throws {
        try await context.untilStopped { try await self.watch(context) }
    }

    private func watch(_ context: WorkerContext) async throws {
        var isReady = false
        // Tell the engine that this wait is intended, so that it sets no deadline for the worker to become ready. On a
        // follower, it is normal to wait here indefinitely.
        context.waits(for: "this controller to become the leader", onPurpose: true)
        for await status in self.raft.statusChanges() {
            let isServing = status.role == .leader && status.isServing
            if !isReady, isServing {
                isReady = true
                self.flag.setTerm(status.term)
                context.ready()
            } else if isReady, !isServing {
                throw Verdict.bounce("this controller is no longer the leader")
            } else if isReady, status.term != self.flag.term {
                // This controller lost the leadership and is already the leader again. The stream did not report the
                // loss, because a slow reader receives only the latest status.
                throw Verdict.bounce(
                    "this controller is the leader of term \(status.term), no longer of \(self.flag.term)"
                )
            }
        }
        // The stream ends when Raft stops or when this task is cancelled. If Raft has stopped while the flag was
        // available, throw an error, so that the engine stops the workers that require the flag. Otherwise wait until
        // the engine stops this worker.
        if isReady, !Task.isCancelled { throw Verdict.bounce("raft has stopped") }
        await context.stop.wait()
    }
}
