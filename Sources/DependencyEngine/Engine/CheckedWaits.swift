/// A wait that must end if it would last for ever, for example because a stop has begun to wait for the waiting task.
struct CheckedWait: Sendable {
    enum Purpose {
        /// A call of `withValue` waits for the manifold with this name.
        case loan(String)
        /// A call of `uninstall` waits for the end of this worker.
        case end(WorkerHandle)
    }

    let purpose: Purpose
    let task: CallingTask
}

/// The pending `CheckedWait`s by their ids. They are also stored under the manifolds that can end them, so that a
/// change of a manifold visits only its own waits.
struct CheckedWaits {
    private enum Key: Hashable {
        /// The waiting task belongs to a worker of this manifold, or has its value on loan.
        case caller(ManifoldID)
        /// The task waits for the value with this name.
        case value(String)
    }

    private var waits: [UInt64: (wait: CheckedWait, keys: [Key])] = [:]
    private var index: [Key: Set<UInt64>] = [:]
    /// The waits whose tasks can delay a stop.
    private var delaying: Set<UInt64> = []

    var isEmpty: Bool { self.waits.isEmpty }

    subscript(id: UInt64) -> CheckedWait? { self.waits[id]?.wait }

    mutating func add(_ id: UInt64, _ wait: CheckedWait, of borrower: Borrower) {
        var keys = (borrower.workers + borrower.lenders).map(Key.caller)
        if case .loan(let name) = wait.purpose { keys.append(.value(name)) }
        self.waits[id] = (wait, keys)
        for key in keys { self.index[key, default: []].insert(id) }
    }

    mutating func markAsDelaying(_ id: UInt64) { self.delaying.insert(id) }

    mutating func remove(_ id: UInt64) {
        self.delaying.remove(id)
        for key in self.waits.removeValue(forKey: id)?.keys ?? [] {
            self.index[key]?.remove(id)
            if self.index[key]?.isEmpty == true { self.index[key] = nil }
        }
    }

    /// Returns the waits that must be checked again after these actions.
    func due(after actions: [MachineAction], in machine: borrowing EngineMachine) -> Set<UInt64> {
        var (keys, standbys) = ([Key](), [ManifoldID]())
        for action in actions {
            switch action {
            case .stopsBegan(let ids): keys += ids.map(Key.caller)
            case .ended(let id): keys.append(.caller(id))
            case .obstacle(let id) where machine.nodes[id].isOff: standbys.append(id)
            default: break
            }
        }
        for id in machine.unreadyUsers(of: standbys) { keys.append(.value(machine.nodes[id].name)) }
        // Check the waits that can delay a stop after every change. When a worker ends, the stop of its provider can
        // turn out to wait for such a task.
        return keys.reduce(into: self.delaying) { $0.formUnion(self.index[$1] ?? []) }
    }
}
