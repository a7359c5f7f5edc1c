import DependencyEngine
import DependencyEngineTesting
import Testing

actor MessageQueue {
    private(set) var sent = 0

    /// Waits for the next message.
    func next() async throws -> String {
        await Task.yield()
        try Task.checkCancellation()
        return "hello"
    }

    func send(_ message: String) async { self.sent += 1 }
}

/// Sends messages. During a shutdown, it finishes the current one.
struct Sender: Worker {
    let queue: MessageQueue

    func run(_ context: WorkerContext) async throws {
        while let message = try await context.untilDraining({ try await self.queue.next() }) {
            await self.queue.send(message)
        }
        context.finishedDraining()
        // Do not return before the engine asks for it. Otherwise, the dependents would stop too early.
        await context.stop.wait()
    }
}

extension Manifold {
    static func sender(_ queue: MessageQueue) -> Manifold {
        Manifold("sender") { Sender(queue: queue) }.draining(upTo: .seconds(3))
    }
}

@Suite(.timeLimit(.minutes(1))) struct DrainRecipe {
    @Test("a sender finishes its current message before it stops")
    func drained() async throws {
        let queue = MessageQueue()
        try await withEngine([.sender(queue)]) { engine in try await engine.ready(["sender"]) }
        let sent = await queue.sent
        await Task.yield()
        #expect(await queue.sent == sent)
    }
}
