package import DependencyEngine
import HoldfastUtilities
import ProcessWorkers

/// The programs of all files. Checks the rules that involve several of them, and creates their manifolds.
package struct ProgramSet {
    package let entries: [ProgramEntry]
    private let programs: [String: ProgramDeclaration]
    /// The names that a program may need: those of all programs, and of the agent's other workers.
    private let workers: Set<String>
    private let hasCluster: Bool
    private let raftLeadership: String?
    /// For each program, the programs whose leases cover it, including that program itself. A job releases its lease
    /// before its dependents start, so that lease does not count.
    ///
    /// The programs that are part of a cycle, or wait for one, have no entry.
    private let coveringHolders: [String: Set<String>]

    /// - Parameters:
    ///   - hasCluster: whether the agent has a manifold that provides `ProgramLeases`.
    ///   - raftLeadership: see `PluginSource.raftLeadership`.
    package init(
        _ entries: [ProgramEntry],
        otherWorkers: [String] = [],
        hasCluster: Bool,
        raftLeadership: String? = nil
    ) {
        self.raftLeadership = raftLeadership
        self.entries = entries
        self.programs = Dictionary(entries.map { ($0.name, $0.declaration) }) { first, _ in first }
        self.workers = Set(self.programs.keys).union(otherWorkers)
        self.hasCluster = hasCluster
        self.coveringHolders = Self.findHolders(of: self.programs)
    }

    /// Visits each program once, after all programs that it waits for.
    private static func findHolders(of programs: [String: ProgramDeclaration]) -> [String: Set<String>] {
        var (waiters, missingCounts) = ([String: [String]](), [String: Int]())
        for (name, program) in programs {
            let inputs = (program.needs + program.after).filter(programs.keys.contains)
            for input in inputs { waiters[input, default: []].append(name) }
            missingCounts[name] = inputs.count
        }
        var (holders, work) = ([String: Set<String>](), Array(missingCounts.filter { $0.value == 0 }.keys))
        while let name = work.popLast(), let program = programs[name] {
            let own: Set = program.lease != nil && !program.job ? [name] : []
            holders[name] = program.needs.reduce(into: own) { $0.formUnion(holders[$1] ?? []) }
            for waiter in waiters[name] ?? [] {
                missingCounts[waiter, default: 0] -= 1
                if missingCounts[waiter] == 0 { work.append(waiter) }
            }
        }
        return holders
    }

    /// What the programs need but cannot find on this host.
    package var missingParts: [String] {
        self.entries.compactMap { entry in
            entry.unreadableFile
                ?? entry.declaration.missingPart(hasCluster: self.hasCluster, searchPath: entry.searchPath).map {
                    "\(entry.site()): \(entry.name): \($0)"
                }
        }.sorted()
    }

    /// Everything that must be ready before these programs can start.
    package func inputs(of names: [String]) -> Set<String> {
        var (found, work) = (Set<String>(), names)
        while let name = work.popLast() {
            let direct = self.programs[name].map { $0.needs + $0.after } ?? []
            work += direct.filter { found.insert($0).inserted }
        }
        return found
    }

    /// Checks a program as its file declares it, and returns the manifold for `entry`, which the caller may have
    /// adapted.
    ///
    /// - Parameter onExit: receives the exit status of a program with `ends-stack`.
    package func manifold(for entry: ProgramEntry, onExit: @escaping @Sendable (Int32) -> Void = { _ in })
        throws(ConfigurationError) -> Manifold
    {
        try self.check(self.entries.first { $0.name == entry.name && $0.path == entry.path } ?? entry)
        let required = self.requiredInputs(of: entry.declaration)
        let inputs = NamedInputs(required: required, after: entry.declaration.after.filter { !required.contains($0) }) {
            self.programs[$0]?.copies != nil
        }
        var manifold = entry.declaration.manifold(
            for: entry,
            among: self.entries,
            needs: inputs,
            hasCluster: self.hasCluster,
            endStack: onExit
        )
        if entry.copy != nil { manifold = manifold.joining(ResourceGroup<Void>(entry.name)) }
        manifold.isInterchangeable = entry.copy != nil
        (manifold.site, manifold.isDefinedBySettings, manifold.isExternal) = (entry.site(), true, true)
        return manifold
    }

    /// Returns a program's `needs`, and those of the programs with copies among them. The engine passes a lease on only
    /// through an input that has one provider, so a lease that covers the copies would otherwise not cover this
    /// program.
    private func requiredInputs(of program: ProgramDeclaration) -> [String] {
        var (names, index) = (program.needs, 0)
        while index < names.count {
            if let input = self.programs[names[index]], input.copies != nil {
                names += input.needs.filter { !names.contains($0) }
            }
            index += 1
        }
        return names
    }

    private func check(_ entry: ProgramEntry) throws(ConfigurationError) {
        guard entry.name != Resource<any ProgramLeases>.programLeases.name else {
            throw ConfigurationError(
                "\(entry.site()): \(entry.name): the agent itself uses this name: choose another one"
            )
        }
        let program = entry.declaration
        let isInCycle = self.coveringHolders[entry.name] == nil && self.inputs(of: [entry.name]).contains(entry.name)
        for (index, name) in (program.needs + program.after).enumerated() {
            let key: ProgramDeclaration.CodingKeys = index < program.needs.count ? .needs : .after
            guard self.workers.contains(name) else {
                let noun = self.workers.count == self.programs.count ? "program" : "worker"
                throw entry.error(
                    key,
                    "contains the unknown \(noun) \(name): declare it, or correct the name. There are only \(self.workers.sorted().abbreviated(to: 40))"
                )
            }
            if isInCycle, self.inputs(of: [name]).contains(entry.name) {
                throw entry.error(
                    key,
                    "contains \(name), which itself waits for \(entry.name): remove one step of this cycle"
                )
            }
            if name == self.raftLeadership, program.lease == nil, self.holders(covering: entry.name).isEmpty {
                throw entry.error(
                    key,
                    "contains \(name), which is no lease, so \(entry.name) could run on two controllers at once: give it the key \"lease\""
                )
            }
            if self.programs[name]?.schedule != nil {
                throw entry.error(
                    key,
                    "contains \(name), which has a schedule and is never ready: remove it from the list"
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
    private func holders(covering name: String) -> Set<String> { self.coveringHolders[name] ?? [] }

    private func lease(of name: String) -> String { self.programs[name]?.lease ?? "" }

    /// Returns the lease beside which a scheduled job keeps its record: its own, or the one that covers it.
    func lease(ofScheduledJob entry: ProgramEntry) throws(ConfigurationError) -> String? {
        try self.check(entry)
        let holders: [ProgramDeclaration] = self.holders(covering: entry.name).sorted().compactMap { self.programs[$0] }
        let leases: [String] = ([entry.declaration] + holders).compactMap(\.lease)
        guard leases.count <= 1 else {
            throw entry.error(
                .schedule,
                "works under only one lease, but the job has \(leases.abbreviated()): remove its key \"lease\", or a name from \"needs\""
            )
        }
        guard holders.allSatisfy({ $0.slots == 1 }) else {
            throw entry.error(
                .schedule,
                "cannot be used under a lease with \"slots\": remove that program from \"needs\""
            )
        }
        return leases.first
    }

    /// Rejects a program that names the lease of another program, because both could never hold it at once.
    private func checkOwnLease(_ entry: ProgramEntry) throws(ConfigurationError) {
        guard let lease = entry.declaration.lease else { return }
        let others = self.programs.filter { $0.key != entry.name && $0.value.lease == lease && !$0.value.job }
        guard !others.isEmpty else { return }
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
        guard let own = self.coveringHolders[entry.name] else { return }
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
