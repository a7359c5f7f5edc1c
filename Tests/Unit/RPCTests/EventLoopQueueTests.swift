import Dispatch
import NIOCore
import NIOPosix
import Testing

@testable import HoldfastController
@testable import HoldfastRPC

@Suite struct EventLoopQueueTests {
    @Test("values from another event loop wait for the end of its task, but do not delay the receiver's own values")
    func otherEventLoop() async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 2)
        let (sender, receiver) = (group.next(), group.next())
        let (deliveries, continuation) = AsyncStream.makeStream(of: [Int].self)
        let queue = EventLoopQueue<Int>(eventLoop: receiver) { continuation.yield($0) }
        /// Runs `body` on the event loop `receiver`, and blocks until the tasks that `body` has scheduled there have
        /// run too.
        @Sendable func runOnReceiver(_ body: @escaping @Sendable () -> Void) {
            let done = DispatchSemaphore(value: 0)
            receiver.execute {
                body()
                receiver.execute { done.signal() }
            }
            done.wait()
        }
        try await sender.submit {
            queue.append(1, expectingMore: true)
            runOnReceiver {}
            runOnReceiver { queue.append(2, expectingMore: true) }
            queue.append(3, expectingMore: true)
        }.get()
        for loop in [sender, receiver] { try await loop.submit {}.get() }
        continuation.finish()
        #expect(await deliveries.reduce([]) { $0 + [$1] } == [[1, 2], [3]])
        try await group.shutdownGracefully()
    }
}
