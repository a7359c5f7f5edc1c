import DependencyEngine
import HoldfastUtilities
import Logging
import ProcessWorkers

/// An agent whose purpose is to run a *stack*: the set of external programs that its files declare. If one declaration
/// is invalid, the agent rejects all of them.
package protocol StackAgent: Agent {}

extension Agent {
    static var runsStack: Bool { Self.self is any StackAgent.Type }
}

/// The options and the state of a running `StackAgent`. Thread-safe.
package struct Stack: Sendable {
    /// The name of the only file, if the agent does not read a whole directory. As with a Makefile, the agent does not
    /// check who can change this file.
    var file: String?
    /// The programs that the user has named on the command line. If it is empty, all programs run except those with the
    /// key `manual`.
    var selection: [String] = []
    /// The status with which the agent must exit. It is set when a program with the key `ends-stack` ends, which shuts
    /// the agent down.
    let exitStatus = Locked<Int32?>(nil)
}

/// The programs of all files. Checks the rules that involve several of them, and creates their manifolds.
struct ProgramSet {
    private let programs: [String: ProgramDeclaration]
    /// The names of all workers of the agent.
    private let workers: Set<String>
    private let stack: Stack?

    init(_ entries: [ProgramEntry], workers: Set<String>, stack: Stack?) throws(ConfigurationError) {
        self.programs = Dictionary(entries.map { ($0.name, $0.declaration) }) { first, _ in first }
        (self.workers, self.stack) = (workers, stack)
        if let unknown = stack?.selection.first(where: { self.programs[$0] == nil }) {
            throw ConfigurationError(
                "the stack has no program \(unknown): use \(self.programs.keys.sorted().abbreviated(to: 40))"
            )
        }
    }

    var hasCluster: Bool { self.workers.contains(Resource<any ProgramLeases>.programLeases.name) }

    /// Everything that must be ready before these programs can start.
    private func inputs(of names: [String], includingAfter: Bool = true) -> Set<String> {
        var (found, work) = (Set<String>(), names)
        while let name = work.popLast() {
            let direct = self.programs[name].map { includingAfter ? $0.needs + $0.after : $0.needs } ?? []
            work += direct.filter { found.insert($0).inserted }
        }
        return found
    }

    func manifold(for entry: ProgramEntry, in engine: Engine) throws(ConfigurationError) -> Manifold {
        try self.check(entry)
        let selection = self.stack?.selection ?? []
        let startsOnRequest =
            selection.isEmpty
            ? entry.declaration.manual : !self.inputs(of: selection).union(selection).contains(entry.name)
        let declaration = startsOnRequest ? entry.declaration.onRequest : entry.declaration
        var manifold = declaration.manifold(entry.name, hasCluster: self.hasCluster) { [stack, weak engine] status in
            Logger.current.notice("\(entry.name) ended with status \(status)", metadata: ["event": "finished"])
            stack?.exitStatus.withLock { $0 = $0 ?? status }
            engine?.shutdown()
        }
        manifold.startsOnRequest = startsOnRequest
        // The user may have selected a program whose end shuts the agent down (`ends-stack`), as in `run tests`. Limit
        // how often the programs that it needs may fail. Without a limit, `run tests` would wait forever for a
        // migration that always fails.
        let awaited = self.inputs(of: selection.filter { self.programs[$0]?.endsStack == true })
        if awaited.contains(entry.name), !entry.declaration.endsStack {
            let attempts = exchange(&manifold.isManualJob, with: false) ? 1 : 3
            manifold = manifold.restart(RestartPolicy(budget: attempts, exhausted: .endEngine(code: 1)))
        }
        (manifold.site, manifold.isFromFile) = (entry.site(), true)
        return manifold
    }

    private func check(_ entry: ProgramEntry) throws(ConfigurationError) {
        let program = entry.declaration
        if self.stack == nil, program.manual || program.endsStack {
            throw entry.error(program.manual ? .manual : .endsStack, "works only with holdfast-agent: remove it")
        }
        for name in program.needs + program.after {
            let key: ProgramDeclaration.CodingKeys = program.needs.contains(name) ? .needs : .after
            guard self.workers.contains(name) else {
                let (noun, known) = self.stack == nil ? ("worker", self.workers) : ("program", Set(self.programs.keys))
                throw entry.error(
                    key,
                    "contains the unknown \(noun) \(name): declare it, or correct the name. There are only \(known.sorted().abbreviated(to: 40))"
                )
            }
            if self.inputs(of: [name]).contains(entry.name) {
                throw entry.error(
                    key,
                    "contains \(name), which itself waits for \(entry.name): remove one step of this cycle"
                )
            }
            if !program.manual, self.programs[name]?.manual == true {
                throw entry.error(
                    key,
                    "contains \(name), which starts only on request: make both programs manual, or neither"
                )
            }
        }
        try self.checkOwnLease(entry)
        try self.checkCoveringLeases(entry)
    }
}

// MARK: Leases

/// Each program claims its lease on its own. These checks reject the files whose leases need not end up on one host.
extension ProgramSet {
    /// The programs whose leases cover a program, including that program itself. A job releases its lease before its
    /// dependents start, so that lease does not count.
    private func holders(covering name: String) -> Set<String> {
        self.inputs(of: [name], includingAfter: false).union([name]).filter {
            self.programs[$0]?.lease != nil && self.programs[$0]?.job == false
        }
    }

    private func lease(of name: String) -> String { self.programs[name]?.lease ?? "" }

    /// Rejects a program that names the lease of another program, because both could never hold it at once.
    private func checkOwnLease(_ entry: ProgramEntry) throws(ConfigurationError) {
        guard let lease = entry.declaration.lease else { return }
        let others = self.programs.filter { $0.key != entry.name && $0.value.lease == lease && !$0.value.job }
        if let holder = self.inputs(of: [entry.name]).intersection(others.keys).min() {
            throw entry.error(
                .lease,
                "is already held by \(holder), for which \(entry.name) waits: remove the key, because the lease covers each program that \"needs\" \(holder)"
            )
        }
        func alwaysCompetes(_ program: ProgramDeclaration) -> Bool { !program.manual && program.slots == 1 }
        // Report a job, or else only one of the two programs. A program may wait for a job with the same lease.
        let rivals = others.filter {
            (entry.declaration.job || $0.key < entry.name) && alwaysCompetes($0.value)
                && !self.inputs(of: [$0.key]).contains(entry.name)
        }
        guard alwaysCompetes(entry.declaration), let rival = rivals.keys.min() else { return }
        throw entry.error(
            .lease,
            "is also the lease of \(rival), so the two programs would never run together: remove the key, and list \(rival) in \"needs\", or use another lease"
        )
    }

    private func checkCoveringLeases(_ entry: ProgramEntry) throws(ConfigurationError) {
        let own = self.holders(covering: entry.name)
        for name in entry.declaration.after {
            guard let holder = self.holders(covering: name).subtracting(own).min() else { continue }
            throw entry.error(
                .after,
                "contains \(name), which runs only with the lease \(self.lease(of: holder)), but \(entry.name) would keep running without that lease: list \(name) in \"needs\" instead"
            )
        }
        // If the leases lie on one chain of `needs`, each holder is covered by the previous one.
        let chain = own.map { (name: $0, holders: self.holders(covering: $0)) }.sorted {
            ($0.holders.count, $0.name) < ($1.holders.count, $1.name)
        }
        guard let (first, second) = zip(chain, chain.dropFirst()).first(where: { !$1.holders.contains($0.name) }) else {
            return
        }
        throw entry.error(
            .needs,
            "puts \(entry.name) under the leases \(self.lease(of: first.name)) and \(self.lease(of: second.name)), which can end up on different hosts: list \(first.name) in the \"needs\" of \(second.name)"
        )
    }
}
