import HoldfastUtilities

/// Identifies a lease. Keys are sorted by namespace, then by model, and then by name.
package struct LeaseKey: Hashable, Sendable {
    /// The kind of lease, for example `lease` or `application-leadership`.
    package var namespace: String
    /// The UUID of the model.
    package var model: String
    package var name: String

    package init(namespace: String, model: String, name: String) {
        self.namespace = namespace
        self.model = model
        self.name = name
    }

    package static func == (left: LeaseKey, right: LeaseKey) -> Bool {
        left.name.hasSameBytes(as: right.name) && left.hasSameNamespaceAndModel(as: right)
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(bytesOf: self.namespace)
        hasher.combine(bytesOf: self.model)
        hasher.combine(bytesOf: self.name)
    }
}

extension LeaseKey: Comparable {
    package static func < (left: LeaseKey, right: LeaseKey) -> Bool {
        let namespaces = left.namespace.compareBytes(with: right.namespace)
        if namespaces != 0 { return namespaces < 0 }
        let models = left.model.compareBytes(with: right.model)
        if models != 0 { return models < 0 }
        return left.name.compareBytes(with: right.name) < 0
    }
}

extension LeaseKey: CustomStringConvertible {
    package var description: String { "\(self.namespace)/\(self.model)/\(self.name)" }
}

extension LeaseKey {
    /// The namespace and the model, as a key with an empty name.
    var namespaceAndModel: LeaseKey { LeaseKey(namespace: self.namespace, model: self.model, name: "") }

    func hasSameNamespaceAndModel(as other: LeaseKey) -> Bool {
        self.model.hasSameBytes(as: other.model) && self.namespace.hasSameBytes(as: other.namespace)
    }

    /// Whether the key has this namespace and model. `nil` matches all.
    func isIn(namespace: String?, model: String?) -> Bool {
        (namespace.map(self.namespace.hasSameBytes) ?? true) && (model.map(self.model.hasSameBytes) ?? true)
    }

    /// Whether this lease belongs to the controllers themselves. Claims and extensions of such a lease are the last
    /// ones to be rejected during an overload. Unlike other leases, such a lease is never extended for longer than
    /// requested.
    package var isSingularController: Bool { self.namespace.hasSameBytes(as: LeaseNamespace.singularController) }

    /// Whether this lease is a session; see `LeaseNamespace.session`.
    package var isSession: Bool { self.namespace.hasSameBytes(as: LeaseNamespace.session) }

    /// A number in 0..<128 that decides whether this lease can be extended during an overload. When there are too many
    /// extensions, the leader accepts them only for leases whose bucket is below a limit, for example below 100. The
    /// controllers' own leases are exempt from this limit.
    ///
    /// The bucket of a lease is the same on every controller and never changes. So the extensions of the same leases
    /// are rejected each time, and all other leases keep their holders.
    ///
    /// Many leases can depend on one session. So all sessions are in bucket 0, and their extensions are the last ones
    /// to be rejected.
    package var sheddingBucket: UInt8 { self.isSession ? 0 : UInt8(truncatingIfNeeded: self.stableHash >> 57) }

    /// A hash that is the same in every process and on every machine.
    package var stableHash: UInt64 {
        var hash = StableHash()
        hash.combine(self.namespace)
        hash.combine(self.model)
        hash.combine(self.name)
        return hash.value
    }
}

/// Namespaces whose leases the controllers treat differently from all others.
package enum LeaseNamespace {
    /// The namespace of the leases that belong to the controllers themselves.
    package static let singularController = "singular-controller"
    /// The namespace of the leases that the units (instances) of a Juju application claim to become its leader.
    package static let applicationLeadership = "application-leadership"
    /// The namespace of sessions. With a session, a client can hold many leases and extend only one.
    ///
    /// A session is a lease that is named after the client's random identifier, `Holder.instance`. If the client claims
    /// another lease in the same model with the same instance and the duration 0, that lease lasts as long as the
    /// session.
    package static let session = "session"
    /// The namespace in the key of each `StoredRecord`.
    package static let record: String = "record"
}

/// The kinds of namespaces that have their own time series in the metrics. Clients can choose any namespace, so the
/// number of namespaces is unlimited. For this reason, the leases of all other namespaces are counted together as
/// `other`.
package enum NamespaceKind: String, Sendable, CaseIterable {
    case applicationLeadership = "application-leadership"
    case singularController = "singular-controller"
    case session
    case lease
    case other

    private static let named: [Self] = [.lease, .session, .applicationLeadership, .singularController]

    package init(of namespace: String) {
        self = Self.named.first { namespace.hasSameBytes(as: $0.rawValue) } ?? .other
    }

    fileprivate var index: Int {
        switch self {
        case .applicationLeadership: 0
        case .singularController: 1
        case .lease: 2
        case .other: 3
        case .session: 4
        }
    }
}

/// One count for each kind of namespace, for example the number of held leases.
package struct NamespaceCounts: Sendable, Hashable {
    private var counts = [Int](repeating: 0, count: NamespaceKind.allCases.count)

    package init() {}

    package subscript(kind: NamespaceKind) -> Int {
        get { self.counts[kind.index] }
        set { self.counts[kind.index] = newValue }
    }

    package var total: Int { self.counts.reduce(0, +) }

    /// Adds `change` to the count for the namespace of `key`.
    package mutating func add(_ key: LeaseKey, _ change: Int = 1) { self[NamespaceKind(of: key.namespace)] += change }
}
