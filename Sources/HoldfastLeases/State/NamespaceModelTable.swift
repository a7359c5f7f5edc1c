/// Assigns a number to each pair of namespace and model. Leases contain only this number, so
/// that each pair is stored only once.
struct NamespaceModelTable: Sendable {
    /// The pairs, as keys with an empty name. The number of a pair is its index in this array.
    private(set) var keys: [LeaseKey] = []
    /// How many leases and pinned keys use each pair. The index is the number of the pair. When the count of a pair
    /// becomes 0, `release` removes the pair.
    private var uses: [Int] = []
    /// For each model, the numbers of its pairs that are in use.
    private var numbersByModel: [String: Set<Int>] = [:]
    private var free: [Int] = []
    private var numbers: [LeaseKey: Int] = [:]

    /// Returns the number of the key's namespace and model, or nil if this pair is not in use.
    func number(of key: LeaseKey) -> Int? { self.numbers[key.namespaceAndModel] }

    /// Returns the number of the key's namespace and model, and increases the use count of this pair by one.
    mutating func use(_ key: LeaseKey) -> Int {
        let number = self.number(of: key) ?? self.add(key.namespaceAndModel)
        self.uses[number] += 1
        return number
    }

    private mutating func add(_ pair: LeaseKey) -> Int {
        let number = self.free.popLast() ?? self.keys.count
        if number == self.keys.count {
            self.keys.append(pair)
            self.uses.append(0)
        }
        self.keys[number] = pair
        self.numbers[pair] = number
        self.numbersByModel[pair.model, default: []].insert(number)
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
        self.numbers[self.keys[number]] = nil
        self.keys[number] = LeaseKey(namespace: "", model: "", name: "")
        self.free.append(number)
    }

    /// Returns the pairs of namespace and model that match the arguments, in sorted order. A `nil` argument matches
    /// everything. If both arguments are set, their pair is returned even if no lease uses it.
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
