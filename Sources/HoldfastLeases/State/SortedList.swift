/// Elements that are sorted by their keys, such as the slots of all leases. The caller compares the keys, because an
/// element need not contain its key.
///
/// The elements are stored in short arrays, like the leaves of a B-tree. So a change moves few of them, and a copy
/// shares all unchanged arrays with the original.
struct SortedList<Element: Equatable & Sendable>: Sendable {
    /// A position is valid until the next call of `insert` or `remove`.
    typealias Position = (leaf: Int, index: Int)

    private static var leafCapacity: Int { 512 }

    /// The sorted elements, divided into short arrays. None of these arrays is empty.
    private var leaves: [[Element]] = []
    /// The position of the latest insertion or removal. `position` first tries the position after it, because leases
    /// with consecutive names often change together.
    private var last = (leaf: 0, index: 0)

    mutating func insert(_ element: Element, at position: Position) {
        guard !self.leaves.isEmpty else { return self.leaves.append([element]) }
        let (leaf, index) = position
        self.leaves[leaf].insert(element, at: index)
        self.last = (leaf, index)
        guard self.leaves[leaf].count == Self.leafCapacity else { return }
        let upper = Array(self.leaves[leaf].suffix(Self.leafCapacity / 2))
        self.leaves[leaf].removeLast(upper.count)
        self.leaves.insert(upper, at: leaf + 1)
    }

    mutating func remove(at position: Position) {
        let (leaf, index) = position
        self.leaves[leaf].remove(at: index)
        self.last = (leaf, max(index - 1, 0))
        if self.leaves[leaf].isEmpty {
            self.leaves.remove(at: leaf)
        } else if leaf > 0, self.leaves[leaf - 1].count + self.leaves[leaf].count < Self.leafCapacity / 4 {
            let small = self.leaves.remove(at: leaf)
            self.leaves[leaf - 1] += small
        }
    }

    /// Calls `body` with the elements in order, from `position` on, until `body` returns false.
    func forEach(from position: Position, _ body: (Element) -> Bool) {
        let (first, index) = position
        for leaf in first..<self.leaves.count {
            for element in self.leaves[leaf].dropFirst(leaf == first ? index : 0) where !body(element) { return }
        }
    }

    /// Returns the position of the first element for which `isBefore` returns false, or the end. `isBefore` must return
    /// whether the key in an element is smaller than the wanted one.
    @inline(__always)
    func position(_ isBefore: (Element) -> Bool) -> Position {
        guard !self.leaves.isEmpty else { return (0, 0) }
        // First try the position after the last change. `last` may be outdated, so check that the wanted key lies
        // between the keys before and after that position.
        let (last, next) = (self.last, self.last.index + 1)
        if last.leaf < self.leaves.count, next <= self.leaves[last.leaf].count,
            isBefore(self.leaves[last.leaf][last.index]),
            next < self.leaves[last.leaf].count
                ? !isBefore(self.leaves[last.leaf][next]) : last.leaf == self.leaves.count - 1
        {
            return (last.leaf, next)
        }
        let leaf = Self.search(self.leaves.count - 1) { isBefore(self.leaves[$0][self.leaves[$0].count - 1]) }
        let elements = self.leaves[leaf]
        return (leaf, Self.search(elements.count) { isBefore(elements[$0]) })
    }

    /// Looks for `element` in the 16 positions that start at the last insertion or removal, and returns its position.
    /// Returns nil if the element is not among them. This search is fast, because it compares no keys.
    func positionNearLastChange(of element: Element) -> Position? {
        guard self.last.leaf < self.leaves.count else { return nil }
        return self.leaves[self.last.leaf].dropFirst(self.last.index).prefix(16).firstIndex(of: element).map {
            (self.last.leaf, $0)
        }
    }

    /// Returns the first number below `count` for which `isBefore` returns false, or `count`.
    @inline(__always)
    private static func search(_ count: Int, _ isBefore: (Int) -> Bool) -> Int {
        var (low, high) = (0, count)
        while low < high {
            let middle = (low + high) / 2
            if isBefore(middle) { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
