/// The new declarations of manifolds that are being replaced. Each one is installed when the old worker of its manifold
/// has ended.
///
/// They are indexed by their inputs and groups, so that the check of a change reads only those that it affects.
struct PendingReplacements: Sendable {
    private struct Entry {
        @Counted var manifold: SharedManifold
    }

    private enum Key: Hashable {
        case input(String)
        case member(group: String)
        case user(group: String)
    }

    private var entries: [ManifoldID: Entry] = [:]
    private var index: [Key: Set<ManifoldID>] = [:]

    subscript(id: ManifoldID) -> SharedManifold? {
        get { self.entries[id]?.manifold }
        set {
            for key in Self.keys(of: self[id]) {
                self.index[key]?.remove(id)
                if self.index[key]?.isEmpty == true { self.index[key] = nil }
            }
            self.entries[id] = newValue.map { Entry(manifold: $0) }
            for key in Self.keys(of: newValue) { self.index[key, default: []].insert(id) }
        }
    }

    /// The declarations that have an input with this name.
    func users(of name: String, without leaving: Set<ManifoldID>) -> [SharedManifold] {
        self.manifolds(.input(name), without: leaving).sorted { $0.name < $1.name }
    }

    func members(of group: String, without leaving: Set<ManifoldID>) -> some Sequence<SharedManifold> {
        self.manifolds(.member(group: group), without: leaving)
    }

    /// Returns any declaration that needs or joins this group.
    func anyUser(ofGroup group: String, without leaving: Set<ManifoldID>) -> SharedManifold? {
        self.manifolds(.user(group: group), without: leaving).first { _ in true }
            ?? self.members(of: group, without: leaving).first { _ in true }
    }

    private func manifolds(_ key: Key, without leaving: Set<ManifoldID>) -> some Sequence<SharedManifold> {
        self.index[key, default: []].lazy.compactMap { leaving.contains($0) ? nil : self[$0] }
    }

    private static func keys(of manifold: SharedManifold?) -> [Key] {
        guard let manifold else { return [] }
        return manifold.edges.map { $0.isGroup ? .user(group: $0.name) : .input($0.name) }
            + manifold.groups.map { .member(group: $0.group) }
    }
}
