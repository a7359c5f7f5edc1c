/// The calls of `Engine.ready` that have not returned yet. After an event, only the calls that the event affects are
/// checked.
struct ReadyWaits {
    enum Outcome: Equatable {
        case ready
        case unknown(String)
        /// The manifold with this name cannot become ready until the manifold `obstacle` is resumed or installed.
        case blocked(String, obstacle: ManifoldID)
    }

    /// The pending calls by their ids. `names` contains all manifolds that a call waits for. `missing` contains those
    /// that were not ready at the last full check, and have not become ready since.
    private var waits: [UInt64: (names: [String], missing: Set<String>)] = [:]
    private var waitsByName: [String: Set<UInt64>] = [:]

    var isEmpty: Bool { self.waits.isEmpty }

    /// Begins a wait until all these manifolds are ready at the same time. Returns the outcome instead if it is already
    /// known.
    mutating func add(_ wait: UInt64, for names: [String], in machine: EngineMachine) -> Outcome? {
        let missing = names.filter { !machine.isReady($0) }
        if missing.isEmpty { return .ready }
        if let name = missing.first(where: { machine.ids[$0] == nil }) { return .unknown(name) }
        for id in machine.possiblyBlocked(among: missing.compactMap { machine.ids[$0] }) {
            if let obstacle = machine.obstacle(to: id) { return .blocked(machine.nodes[id].name, obstacle: obstacle) }
        }
        self.waits[wait] = (names, Set(missing))
        for name in names { self.waitsByName[name, default: []].insert(wait) }
        return nil
    }

    mutating func remove(_ wait: UInt64) {
        for name in self.waits.removeValue(forKey: wait)?.names ?? [] {
            self.waitsByName[name]?.remove(wait)
            if self.waitsByName[name]?.isEmpty == true { self.waitsByName[name] = nil }
        }
    }

    /// Removes and returns the waits that can end after the latest message to `EngineMachine`. `actions` contains the
    /// actions that the machine has returned for that message.
    mutating func update(after actions: [MachineAction], in machine: EngineMachine) -> [(
        wait: UInt64, outcome: Outcome
    )] {
        var (ended, obstacles) = ([(wait: UInt64, outcome: Outcome)](), [ManifoldID]())
        for action in actions {
            switch action {
            case .publish(let id): ended += self.becameReady(machine.nodes[id].name, in: machine).map { ($0, .ready) }
            case .obstacle(let id): obstacles.append(id)
            default: break
            }
        }
        guard !obstacles.isEmpty else { return ended }
        let affected = machine.unreadyUsers(of: obstacles).filter { self.waitsByName[machine.nodes[$0].name] != nil }
        for id in machine.possiblyBlocked(among: affected.sorted()) {
            let name = machine.nodes[id].name
            guard let waits = self.waitsByName[name], let obstacle = machine.obstacle(to: id) else { continue }
            for wait in waits { self.remove(wait) }
            ended += waits.map { ($0, .blocked(name, obstacle: obstacle)) }
        }
        return ended
    }

    /// Removes and returns the waits whose manifolds are now all ready.
    private mutating func becameReady(_ name: String, in machine: EngineMachine) -> [UInt64] {
        var ended: [UInt64] = []
        for wait in self.waitsByName[name] ?? [] {
            self.waits[wait]?.missing.remove(name)
            guard self.waits[wait]?.missing.isEmpty == true, let names = self.waits[wait]?.names else { continue }
            // Check all names again, because a manifold that was ready earlier may have stopped in the meantime.
            let missing = names.filter { !machine.isReady($0) }
            self.waits[wait]?.missing = Set(missing)
            if missing.isEmpty { ended.append(wait) }
        }
        for wait in ended { self.remove(wait) }
        return ended
    }
}

extension EngineMachine {
    func isReady(_ name: String) -> Bool { self.ids[name].map { self.nodes[$0].isReady } ?? false }

    /// Returns `ids`, and the manifolds that are not ready and need one of them, directly or through other such
    /// manifolds.
    func unreadyUsers(of ids: [ManifoldID]) -> [ManifoldID] {
        Array(self.allUsers(of: ids) { !self.nodes[$0.manifold].isReady }.keys)
    }
}
