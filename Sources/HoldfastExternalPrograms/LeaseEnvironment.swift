import Glibc

/// The environment variables that tell an external program about its leases. Agents and `lease run` both use this type.
package struct LeaseEnvironment: Sendable {
    /// A lease as the program sees it.
    package struct Lease: Sendable {
        let name: String
        let holder: String
        package let token: UInt64
        let slot: Int

        package init(name: String, holder: String, token: UInt64, slot: Int) {
            (self.name, self.holder, self.token, self.slot) = (name, holder, token, slot)
        }
    }

    /// The fencing tokens of all leases under which this process runs, separated by spaces. A claim of one of these
    /// leases is rejected, because it would wait forever.
    package static var outerTokens: String? { getenv(Self.outerTokensName).map { String(cString: $0) } }

    private static let outerTokensName = "HOLDFAST_OUTER_TOKENS"

    /// Stands in for the variables of a lease in a check before its tenure.
    package static var examples: [String: String] {
        let lease = Lease(name: "lease", holder: "holder", token: 1, slot: 1)
        return LeaseEnvironment(own: [lease], all: [lease]).variables
    }

    package private(set) var variables: [String: String] = [:]

    /// - Parameters:
    ///   - own: the leases that the variables describe.
    ///   - all: every lease that the supervisor holds for the program, including `own`.
    package init(own: [Lease], all: [Lease], outerTokens: String? = Self.outerTokens) {
        guard !all.isEmpty else { return }
        if let first = own.first {
            self.variables = [
                "HOLDFAST_LEASE": first.name,
                "HOLDFAST_HOLDER": first.holder,
                "HOLDFAST_TOKEN": "\(first.token)",
                "HOLDFAST_TOKENS": own.map { "\($0.token)" }.joined(separator: " "),
                "HOLDFAST_SLOT": "\(first.slot)",
            ]
        }
        let tokens = [outerTokens].compactMap(\.self) + all.map { "\($0.token)" }
        self.variables[Self.outerTokensName] = tokens.joined(separator: " ")
    }
}
