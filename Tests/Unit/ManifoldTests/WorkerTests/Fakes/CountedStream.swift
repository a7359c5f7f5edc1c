import HoldfastUtilities

/// A stream that can report whether its reader has processed all elements.
///
/// A reader requests the next element only after it has processed the previous one. So when there are more requests
/// than elements, all elements have been processed.
final class CountedStream<Element: Sendable>: Sendable {
    private let sent = Locked(0)
    private let requested = Locked(0)
    private let inner: AsyncStream<Element>
    private let continuation: AsyncStream<Element>.Continuation

    init() { (self.inner, self.continuation) = AsyncStream.makeStream() }

    var stream: AsyncStream<Element> {
        AsyncStream {
            self.requested.withLock { $0 += 1 }
            var iterator = self.inner.makeAsyncIterator()
            return await iterator.next()
        }
    }

    var isConsumed: Bool { self.requested.withLock { $0 } > self.sent.withLock { $0 } }

    func yield(_ element: Element) {
        self.sent.withLock { $0 += 1 }
        self.continuation.yield(element)
    }

    func finish() { self.continuation.finish() }
}
