/// Stores the watches of one model and namespace in a radix tree, by the prefix of the lease names that they watch. The
/// time to find the watches for a lease then depends on the length of the lease's name, and not on the number of
/// watches.
struct PrefixTree: Sendable {
    /// The bytes between the parent and this node.
    private var label: ArraySlice<UInt8> = []
    private var ids: Set<UInt64> = []
    private var children: [PrefixTree] = []

    var isEmpty: Bool { self.ids.isEmpty && self.children.isEmpty }

    /// Returns the child at which the search for `text` continues.
    private func child(for text: ArraySlice<UInt8>) -> Int? {
        self.children.indices.first { self.children[$0].label.first == text.first }
    }

    mutating func insert(_ id: UInt64, prefix: ArraySlice<UInt8>) {
        guard !prefix.isEmpty else {
            self.ids.insert(id)
            return
        }
        guard let index = self.child(for: prefix) else {
            return self.children.append(PrefixTree(label: prefix, ids: [id]))
        }
        let label = self.children[index].label
        let common = zip(label, prefix).prefix(while: ==).count
        if common < label.count {
            self.children[index].label = label.dropFirst(common)
            self.children[index] = PrefixTree(label: label.prefix(common), children: [self.children[index]])
        }
        self.children[index].insert(id, prefix: prefix.dropFirst(common))
    }

    /// Calls `change` once for each stored prefix of `text`, with the ids of the watches for that prefix. Then removes
    /// the nodes that are no longer needed.
    mutating func update(along text: ArraySlice<UInt8>, _ change: (inout Set<UInt64>) -> Void) {
        if !self.ids.isEmpty { change(&self.ids) }
        guard let index = self.child(for: text), text.starts(with: self.children[index].label) else { return }
        let label = self.children[index].label
        self.children[index].update(along: text.dropFirst(label.count), change)
        guard self.children[index].ids.isEmpty, self.children[index].children.count <= 1 else { return }
        guard var only = self.children.remove(at: index).children.first else { return }
        only.label = label + only.label
        self.children.append(only)
    }
}
