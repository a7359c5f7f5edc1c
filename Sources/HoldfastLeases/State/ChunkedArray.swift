/// An array that stores its elements in chunks of 2,048.
///
/// Copying this array is cheap, because the copy shares all chunks with the original. A later change to either array
/// copies only the changed chunk. With an `Array`, such a change would copy all elements. An `Array` also copies them
/// when its capacity grows.
struct ChunkedArray<Element: Sendable>: Sendable {
    private static var chunkBits: Int { 11 }
    private static var chunkSize: Int { 1 << Self.chunkBits }

    private var chunks: ContiguousArray<ContiguousArray<Element>> = []

    var count: Int {
        self.chunks.last.map { (self.chunks.count - 1) << Self.chunkBits + $0.count } ?? 0
    }

    subscript(index: Int) -> Element {
        @inline(__always) get { self.chunks[index >> Self.chunkBits][index & (Self.chunkSize - 1)] }
        _modify { yield &self.chunks[index >> Self.chunkBits][index & (Self.chunkSize - 1)] }
    }

    mutating func append(_ element: Element) {
        if self.chunks.last?.count ?? Self.chunkSize == Self.chunkSize { self.chunks.append([]) }
        self.chunks[self.chunks.count - 1].append(element)
    }

    /// Calls `body` with each element and its index, in order.
    func forEach(_ body: (Int, Element) -> Void) {
        var index = 0
        for chunk in self.chunks {
            for element in chunk {
                body(index, element)
                index += 1
            }
        }
    }
}
