/// The value that a setting had when a manifold was declared. A reload compares it with the new value.
final class DeclaredSetting: Equatable, Sendable {
    let value: any Sendable

    init(_ value: some Sendable) { self.value = value }

    static func == (left: DeclaredSetting, right: DeclaredSetting) -> Bool { areEqual(left.value, right.value) }
}

/// Compares values of unknown types. Returns false unless the first is `Equatable`, and the second has its type.
package func areEqual(_ left: Any, _ right: Any) -> Bool {
    func compare<Value: Equatable>(_ left: Value) -> Bool { (right as? Value).map { $0 == left } ?? false }
    return (left as? any Equatable).map { compare($0) } ?? false
}

extension Graph {
    /// True while a closure declares a graph. Such a closure must see only one version of the settings.
    @TaskLocal package static var isBeingDeclared = false
}

/// What a reload has done. Nested workers are named by their paths, and each list is sorted.
public struct GraphChanges: Sendable {
    /// The workers that are new.
    public var added: [String] = []
    /// The workers that are no longer declared.
    public var removed: [String] = []
    /// The workers whose declaration has changed, and those that had to stop with them.
    public var restarted: [String] = []
    /// The settings in the new declarations, and whether the previous declaration lacked them.
    package var settings: [(value: any Sendable, isNew: Bool)] = []
}

/// A graph, together with the graphs of its nested engines that are running or have no inputs.
package struct ExpandedGraph: Sendable {
    fileprivate let graph: Graph
    fileprivate var nested: [String: (engine: Engine, graph: ExpandedGraph)] = [:]
}

extension Manifold {
    /// The order of inputs does not count, because it can be that of a dictionary.
    private var sortedEdges: [InputEdge] { self.edges.sorted { $0.name < $1.name } }

    /// Whether a worker of `other` can continue under this declaration, if the settings are the same.
    fileprivate func isCompatible(with other: Manifold) -> Bool {
        let hasSameInputs = self.sortedEdges.elementsEqual(other.sortedEdges) {
            ($0.name, $0.kind, $0.isLive, $0.isGroup) == ($1.name, $1.kind, $1.isLive, $1.isGroup)
        }
        guard hasSameInputs, self.site == other.site, self.outputType == other.outputType,
            self.groups.map(\.group) == other.groups.map(\.group),
            self.nesting?.configuration == other.nesting?.configuration
        else { return false }
        return (self.readiness, self.liveness, self.deadlines) == (other.readiness, other.liveness, other.deadlines)
    }
}

extension Engine {
    /// Declares the graphs of nested engines again. This calls the user's code, so it does not run on the engine's actor.
    package nonisolated func expand(_ graph: Graph) async throws -> ExpandedGraph {
        var expanded = ExpandedGraph(graph: graph)
        // The values that these workers have received may not fit the new settings.
        let stopping = await self.workersStopped(by: graph)
        for manifold in graph.manifolds {
            guard let nesting = manifold.nesting else { continue }
            if !stopping.contains(manifold.name), let inner = await self.runningEngine(for: manifold),
                let values = await inner.outerValues
            {
                expanded.nested[manifold.name] = (inner, try await inner.expand(nesting.graph(values)))
            } else if let graph = try? nesting.graph(nil) {
                let unused = Engine()
                expanded.nested[manifold.name] = (unused, try await unused.expand(graph))
            }
        }
        return expanded
    }

    /// Replaces the graph of the previous call, and restarts the workers whose declarations differ. Changes nothing if it throws.
    ///
    /// - Parameter commit: called after the graph has been checked, and before any of its workers starts.
    package func reload(_ new: ExpandedGraph, commit: @Sendable () -> Void) throws -> GraphChanges {
        guard self.acceptsChanges else { throw InstallError.ended }
        try self.check(new)
        commit()
        var changes = try self.apply(new)
        for list in [\GraphChanges.added, \.removed, \.restarted] { changes[keyPath: list].sort() }
        return changes
    }

    private func workersStopped(by graph: Graph) -> Set<String> {
        var changed = self.declared
        for new in graph.manifolds {
            if let old = changed[new.name]?.manifold, new.isCompatible(with: old), new.settings == old.settings {
                changed[new.name] = nil
            }
        }
        var copy = self.machine
        for (id, _) in changed.values { copy.requestStop(id, .settingsChanged) }
        return Set(copy.nodes.filter { !$0.isRunning }.map(\.name))
    }

    private var acceptsChanges: Bool { self.machine.state == .idle || self.machine.state == .running }

    /// The manifolds of the previous graph, except those that have been uninstalled since.
    private var declared: [String: (id: ManifoldID, manifold: Manifold)] {
        self.declaredNames.reduce(into: [:]) { declared, name in
            guard let id = self.machine.ids[name], let manifold = self.machine.futureManifold(id, without: []) else {
                return
            }
            declared[name] = (id, manifold.value)
        }
    }

    private func runningEngine(for manifold: Manifold) -> Engine? {
        guard let id = self.machine.ids[manifold.name], self.machine.nodes[id].isRunning,
            self.machine.nodes[id].manifold?.value.isCompatible(with: manifold) == true
        else { return nil }
        return self.nested[id]
    }

    private func check(_ new: ExpandedGraph) throws {
        try self.machine.check(
            new.graph.manifolds.map(SharedManifold.init),
            without: Set(self.declared.values.map(\.id))
        )
        for (inner, graph) in new.nested.values { try inner.assumeIsolated { try $0.check(graph) } }
    }

    private func apply(_ new: ExpandedGraph) throws -> GraphChanges {
        guard self.acceptsChanges else { return GraphChanges() }
        let old = self.declared
        let wasRunning = old.values.map(\.id).filter { self.machine.nodes[$0].isRunning }
        var (added, replaced, outdated): ([Manifold], [Manifold], [ManifoldID]) = ([], [], [])
        for manifold in new.graph.manifolds {
            switch old[manifold.name] {
            case nil: added.append(manifold)
            case (let id, let previous)? where manifold.isCompatible(with: previous):
                if self.mustRestart(id, from: previous, to: manifold, in: new) { outdated.append(id) }
                self.machine.redeclare(id, as: manifold)
            default: replaced.append(manifold)
            }
        }
        let removed = Set(old.keys).subtracting(new.graph.names)
        // Stop workers before starting any, so that none starts with the output of an outdated one.
        for id in outdated { self.process(.request(.settingsChanged, id)) }
        try self.change(removing: removed.sorted() + replaced.map(\.name), installing: replaced + added)
        self.declaredNames = new.graph.names
        let changed = (outdated + replaced.compactMap { old[$0.name]?.id }).filter {
            self.machine.nodes[$0].hold != .parkedOnRequest
        }
        let stopped = wasRunning.filter { !self.machine.nodes[$0].isRunning }
        for id in changed { self.process(.request(.resume, id)) }

        let path = { (name: String) in self.workerLog.pathPrefix + name }
        let restarted = Set((changed + stopped).map { self.machine.nodes[$0].name }).subtracting(removed)
        var changes = GraphChanges(
            added: added.map(\.name).map(path),
            removed: removed.map(path),
            restarted: restarted.map(path)
        )
        for manifold in new.graph.manifolds {
            let previous = old[manifold.name]?.manifold.settings ?? []
            changes.settings += manifold.settings.enumerated().map { ($1.value, previous.dropFirst($0).first != $1) }
            guard let (inner, graph) = new.nested[manifold.name], self.runningEngine(for: manifold) === inner else {
                continue
            }
            let inside = try inner.assumeIsolated { try $0.apply(graph) }
            changes.settings += inside.settings
            changes.added += inside.added
            changes.removed += inside.removed
            changes.restarted += inside.restarted
        }
        return changes
    }

    private func mustRestart(_ id: ManifoldID, from old: Manifold, to manifold: Manifold, in new: ExpandedGraph) -> Bool
    {
        guard let nesting = manifold.nesting else { return manifold.settings != old.settings }
        // The graph of a nested engine that has failed or is just starting cannot be compared.
        guard self.machine.nodes[id].isRunning else { return self.machine.nodes[id].hold != nil }
        guard let inner = new.nested[manifold.name]?.engine, inner === self.nested[id] else { return true }
        return !self.machine.nodes[id].isReady && nesting.awaited != old.nesting?.awaited
    }
}

/// Manifolds that must be removed and installed together, such as those of one plugin.
package struct GraphChange: Sendable {
    let removed: [String]
    let installed: [Manifold]

    package init(removing removed: [String], installing installed: [Manifold] = []) {
        self.removed = removed
        self.installed = installed
    }
}

extension Engine {
    /// Applies all changes in one step, except those that would make the graph invalid. Returns the errors of those.
    package func applyValid(_ changes: [String: GraphChange]) -> [String: InstallError] {
        func problem(of keys: [String], applying: Bool) -> InstallError? {
            let selected = keys.compactMap { changes[$0] }
            // A worker may have uninstalled itself.
            let removed = selected.flatMap(\.removed).compactMap { self.machine.ids[$0] }.filter {
                self.machine.futureManifold($0, without: []) != nil
            }
            let installed = selected.flatMap(\.installed)
            do throws(InstallError) {
                if applying {
                    try self.change(removing: removed.map { self.machine.nodes[$0].name }, installing: installed)
                } else {
                    try self.machine.check(installed.map(SharedManifold.init), without: Set(removed))
                }
            } catch { return error }
            return nil
        }
        var remaining = changes.keys.sorted()
        guard problem(of: remaining, applying: true) != nil else { return [:] }
        // One change can make another one valid, so search from the beginning each time.
        var valid: [String] = []
        while let index = remaining.firstIndex(where: { problem(of: valid + [$0], applying: false) == nil }) {
            valid.append(remaining.remove(at: index))
        }
        var errors: [String: InstallError] = [:]
        for key in remaining { errors[key] = problem(of: valid + [key], applying: false) }
        return problem(of: valid, applying: true).map { error in changes.mapValues { _ in error } } ?? errors
    }
}
