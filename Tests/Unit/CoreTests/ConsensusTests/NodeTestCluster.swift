import HoldfastConsensus
import HoldfastSimulator

/// A state machine that stores all commands.
struct RecordingMachine: ReplicatedStateMachine {
    struct Unreadable: Error {}

    var commands: [[UInt8]] = []

    var size: Int { self.commands.count }

    /// Stores the command. Throws an error if its first byte is 255, which simulates a command of a newer version.
    /// The command `[254, 254]` removes all commands.
    mutating func apply(_ payload: [UInt8], needsResults: Bool) throws(UnknownFormat) -> Int {
        if payload.first == 255 { throw UnknownFormat("command 255 is unknown; upgrade this controller") }
        if payload == [254, 254] { self.commands = [] } else { self.commands.append(payload) }
        return self.commands.count
    }

    /// Reports that a client waits for the result if the last applied command is `[253]`. Tests use this command to
    /// simulate a waiting client.
    func isAwaited(_ output: Int, isLatest: Bool) -> Bool { isLatest && self.commands.last == [253] }

    func encodedSnapshot() -> [UInt8] { [42] + self.commands.flatMap { [UInt8($0.count)] + $0 } }

    func restored(from data: [UInt8]) throws -> [[UInt8]] {
        if data.first == 43 { throw UnknownFormat("snapshot version 43 is unknown; upgrade this controller") }
        guard data.first == 42 else { throw Unreadable() }
        var rest = data.dropFirst()
        var commands: [[UInt8]] = []
        while let count = rest.popFirst() {
            commands.append(Array(rest.prefix(Int(count))))
            rest = rest.dropFirst(Int(count))
        }
        return commands
    }

    mutating func restore(_ commands: [[UInt8]]) { self.commands = commands }
}

/// A node with a simulated disk. It records all actions that the node returns.
final class TestController {
    typealias Action = NodeAction<Int>

    var node: Node<RecordingMachine>
    var disk: SimulatedDisk
    var actions: [Action] = []
    /// Whether the disk completes queued writes.
    var isDiskWorking = true
    /// Whether a snapshot is encoded immediately when the node requests it. If `false`, it is never encoded.
    var isEncoding = true
    var unsavedVotes = 0

    init(_ server: Server, _ start: DurableState, _ options: NodeOptions) throws {
        self.disk = SimulatedDisk(start)
        self.node = try Node(server: server, start: start, machine: RecordingMachine(), options: options, now: 0)
    }

    var proposalFailures: [UInt64: ProposalFailure] {
        var failures: [UInt64: ProposalFailure] = [:]
        for case .proposalFailed(let tag, let failure) in self.actions { failures[tag] = failure }
        return failures
    }

    var appliedTags: [UInt64] {
        self.actions.compactMap { if case .applied(_, let tag?, _) = $0 { tag } else { nil } }
    }

    var halts: [NodeHalt] { self.actions.compactMap { if case .halt(let reason) = $0 { reason } else { nil } } }

    var handovers: [Bool] {
        self.actions.compactMap { if case .transferEnded(let succeeded) = $0 { succeeded } else { nil } }
    }

    var writes: [LogWrite] { self.actions.compactMap { if case .write(let write, _) = $0 { write } else { nil } } }
}

/// Several nodes with a simulated network without latency, and a clock that the test advances.
final class NodeTestCluster {
    var controllers: [TestController] = []
    var now: Milliseconds = 0
    /// Returns whether messages from the first controller to the second are lost.
    var isCut: (_ from: UInt64, _ to: UInt64) -> Bool = { _, _ in false }
    /// Changes a message before it is delivered.
    var change: (Message) -> Message = { $0 }
    /// All messages that were sent, including lost ones.
    var sent: [(from: UInt64, to: UInt64, message: Message)] = []
    private var network: [(from: UInt64, to: UInt64, message: Message)] = []

    static func configuration(of count: Int) -> ClusterConfiguration {
        ClusterConfiguration(
            servers: (1...count).map { Server(id: ServerID(UInt64($0)), address: "10.0.0.\($0):17070") }
        )
    }

    static func options(_ change: (inout NodeOptions) -> Void = { _ in }) -> NodeOptions {
        var options = NodeOptions(core: RaftCoreOptions(seed: 1))
        change(&options)
        return options
    }

    init(_ count: Int, start: DurableState? = nil, options change: (inout NodeOptions) -> Void = { _ in }) throws {
        let configuration = Self.configuration(of: count)
        for server in configuration.servers {
            var options = Self.options(change)
            options.core.seed = UInt32(server.id.rawValue) &* 7919
            self.controllers.append(try TestController(server, start ?? .bootstrap(configuration), options))
        }
        for index in self.controllers.indices { self.perform(self.controllers[index].node.start(now: 0), index) }
    }

    /// Starts the node `id` with the stored state `disk`. Adds a node if the id is new, and otherwise replaces the
    /// existing node.
    func start(_ id: Int, from disk: DurableState = .empty, options change: (inout NodeOptions) -> Void = { _ in })
        throws
    {
        let controller = try TestController(
            Server(id: ServerID(UInt64(id)), address: "new:1"),
            disk,
            Self.options(change)
        )
        if id > self.controllers.count {
            self.controllers.append(controller)
        } else {
            self.controllers[id - 1] = controller
        }
        self.perform(controller.node.start(now: self.now), id - 1)
    }

    /// Passes an event to one node. Call `advance` or `settle` to deliver the messages that the node sends.
    func handle(_ id: Int, _ event: NodeEvent) {
        self.perform(self.controllers[id - 1].node.handle(event, now: self.now), id - 1)
    }

    /// Advances the clock in steps of one millisecond. Each step runs timeouts, completes writes and delivers messages.
    func advance(_ milliseconds: Milliseconds) {
        for _ in 0..<milliseconds {
            self.now += 1
            for index in self.controllers.indices where self.controllers[index].node.deadline <= self.now {
                self.handle(index + 1, .timeout)
            }
            self.settle()
        }
    }

    /// Completes writes and delivers messages until none are left, without advancing the clock.
    func settle() {
        var isBusy = true
        while isBusy {
            isBusy = false
            for index in self.controllers.indices where self.controllers[index].isDiskWorking {
                for _ in 0..<exchange(&self.controllers[index].unsavedVotes, with: 0) {
                    self.handle(index + 1, .voteSaved)
                }
                guard let ticket = try? self.controllers[index].disk.sync(.max) else { continue }
                isBusy = true
                self.handle(index + 1, .written(ticket))
            }
            let messages = self.network
            self.network = []
            for (from, to, message) in messages where !self.isCut(from, to) && to <= self.controllers.count {
                isBusy = true
                self.handle(Int(to), .received(self.change(message), from: ServerID(from)))
            }
        }
    }

    /// Advances the clock until a node serves as the leader, and returns its id. Returns 0 if there is no leader after
    /// 10 seconds.
    func elect() -> Int {
        for _ in 0..<10_000 {
            self.advance(1)
            if let leader = self.controllers.firstIndex(where: { $0.node.status.isServing }) { return leader + 1 }
        }
        return 0
    }

    private func perform(_ actions: [TestController.Action], _ index: Int) {
        let controller = self.controllers[index]
        controller.actions += actions
        for action in actions {
            switch action {
            case .saveTermAndVote(let term, let vote):
                controller.disk.saveTermAndVote(term, vote)
                controller.unsavedVotes += 1
            case .write(let write, let ticket): controller.disk.queue(write, ticket)
            case .send(let message, let to):
                self.sent.append((UInt64(index + 1), to.rawValue, message))
                self.network.append((UInt64(index + 1), to.rawValue, message))
            case .takeSnapshot(let at) where controller.isEncoding:
                let data = controller.node.machine.encodedSnapshot()
                self.handle(index + 1, .snapshotEncoded(index: at, data: data))
            default: break
            }
        }
    }
}
