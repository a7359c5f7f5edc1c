import DependencyEngine
import DependencyEngineTesting
import Testing

/// A fake message broker that always has another message. If a worker calls `send`, the call completes only after the
/// worker was asked to stop, which simulates slow sending.
actor Broker {
    let taken = Watched.make(0)
    private(set) var sent = 0

    func next() throws -> String {
        self.taken.setter.update { $0 += 1 }
        return "hello"
    }

    func send(_ message: String) async throws {
        await WorkerContext.current?.stop.wait()
        try Task.checkCancellation()
        self.sent += 1
    }
}

extension Input where Self == Resource<AsyncStream<String>.Continuation> {
    static var outbox: Self { .init("outbox") }
}

extension Manifold {
    /// Provides a queue, and sends all its messages before it stops.
    static func outbox(_ broker: Broker) -> Manifold {
        .scoped(.outbox) { provide in
            let (messages, queue) = AsyncStream.makeStream(of: String.self)
            async let _: Void = {
                await provide(queue)
                queue.finish()
            }()
            for await message in messages { try await broker.send(message) }
        }
    }
}

/// Forwards messages. At a stop, it finishes the current one, and leaves the others with the broker.
struct Forwarder: Worker {
    let broker: Broker

    func run(_ context: WorkerContext) async throws {
        while !context.stop.isRequested {
            guard let message = try await context.untilStopped({ try await self.broker.next() }) else { return }
            try await self.broker.send(message)
        }
    }
}

@Suite(.timeLimit(.minutes(1))) struct QueueRecipe {
    @Test("a queue in memory is empty before its worker ends")
    func inMemory() async throws {
        let broker = Broker()
        let producer = Manifold("producer", needs: .outbox) { outbox in
            ClosureWorker { context in
                await context.stop.wait()
                for number in 1...100 { outbox.yield("\(number)") }
            }
        }
        try await withEngine([.outbox(broker), producer]) { try await $0.ready("producer") }
        #expect(await broker.sent == 100)
    }

    @Test("a worker sends each message that it has taken before it stops")
    func external() async throws {
        let broker = Broker()
        try await withEngine([Manifold("forwarder") { Forwarder(broker: broker) }]) { _ in
            _ = await broker.taken.watched.changes().contains { $0 > 0 }
        }
        #expect(await broker.sent == broker.taken.watched.current)
    }
}
