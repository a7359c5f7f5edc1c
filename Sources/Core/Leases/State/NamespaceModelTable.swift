import Utilities

/// Assigns a number to each pair of namespace and model. Leases and encoded operations contain only this number, so
/// that each pair is stored only once.
struct NamespaceModelTable: Sendable {
    /// The pairs, as keys with an empty name. The number of a pair is its index in this array.
    private(set) var keys: [LeaseKey] = []
    /// How many leases and pinned keys use each pair. The index is the number of the pair. When the count of a pair
    /// becomes 0, `release` removes the pair.
    ///
    /// Code that encodes or decodes operations never removes pairs. It calls only `insert`, so the counts stay 0 there.
    private var uses: [Int] = []
    /// The numbers of the pairs in use.
    private var numbersByModel: [String: Set<Int>] = [:]
    private var free: [Int] = []
    /// `nil` until the table gets a second pair. Each log entry has its own table, and most of them have only one pair.
    private var index: HashIndex?
    /// The number that `insert` returned last, or `Int.max` if a pair was removed since then. It is checked first,
    /// because most keys have the same pair as the key before them.
    private var last = 0

    /// Returns the number of the key's namespace and model, or nil if this pair has no number yet.
    func number(of key: LeaseKey) -> Int? {
        if self.last < self.keys.count, self.keys[self.last].hasSameGroup(as: key) { return self.last }
        return self.index?.find(KeyedHash.process.group(key)) { self.keys[$0].hasSameGroup(as: key) }
    }

    /// Returns the number of the key's namespace and model. If this pair has no number yet, it gets one, and `isNew` is
    /// true.
    mutating func insert(_ key: LeaseKey) -> (number: Int, isNew: Bool) {
        if let number = self.number(of: key) {
            self.last = number
            return (number, false)
        }
        let pair = LeaseKey(namespace: key.namespace, model: key.model, name: "")
        if let number = self.free.popLast() {
            self.keys[number] = pair
            self.last = number
        } else {
            self.last = self.keys.count
            self.keys.append(pair)
            self.uses.append(0)
        }
        if self.index == nil, self.keys.count == 2 {
            self.index = HashIndex()
            self.index?.insert(0, hash: KeyedHash.process.group(self.keys[0]))
        }
        self.index?.insert(self.last, hash: KeyedHash.process.group(key))
        return (self.last, true)
    }

    // MARK: Counting uses

    /// Returns the number of the key's namespace and model, and increases the use count of this pair by one.
    mutating func use(_ key: LeaseKey) -> Int {
        let number = self.insert(key).number
        self.uses[number] += 1
        if self.uses[number] == 1 { self.numbersByModel[key.model, default: []].insert(number) }
        return number
    }

    /// Decreases the use count of a pair by one. Call this when a lease or a pinned key with this pair is removed. When
    /// the count becomes 0, the number is free for another pair.
    mutating func release(_ number: Int) {
        self.uses[number] -= 1
        guard self.uses[number] == 0 else { return }
        let model = self.keys[number].model
        self.numbersByModel[model]?.remove(number)
        if self.numbersByModel[model] == [] { self.numbersByModel[model] = nil }
        self.index?.remove(number, hash: KeyedHash.process.group(self.keys[number]))
        self.keys[number] = LeaseKey(namespace: "", model: "", name: "")
        self.free.append(number)
        self.last = .max
    }

    /// Returns the sorted pairs that can have leases with this namespace and model. `nil` matches all.
    func pairs(namespace: String?, model: String?) -> [LeaseKey] {
        if let namespace, let model { return [LeaseKey(namespace: namespace, model: model, name: "")] }
        let numbers = model.map { Array(self.numbersByModel[$0] ?? []) } ?? self.sortedNumbers
        return numbers.map { self.keys[$0] }.filter { $0.isIn(namespace: namespace, model: model) }.sorted()
    }

    /// The numbers of all pairs in use, sorted by namespace and model.
    var sortedNumbers: [Int] {
        self.keys.indices.filter { self.uses[$0] > 0 }.sorted { self.keys[$0] < self.keys[$1] }
    }
}
