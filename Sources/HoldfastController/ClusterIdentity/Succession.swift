import FoundationEssentials
import HoldfastUtilities
package import NIOSSL

/// Detects that a restored cluster has replaced this controller's cluster.
///
/// A cluster replaces another one if it has the same authority and the same first model, and was founded later. TLS
/// checks the authority. `LeaseState.cursorBase` shows the order of the foundings.
///
/// A restored cluster introduces itself only after an operator has opened it: to each controller of another cluster
/// that dials it, and to the members that its backup names, which it calls at `path`.
package struct Succession: Sendable {
    package static let path = "/succession"
    /// How often a restored cluster calls the old controllers.
    package static let callInterval = Duration.seconds(1)
    /// How long a restarted controller waits for such a call before it starts an election.
    package static let pauseAfterRestart = Self.callInterval * 2

    /// What a controller says about itself to a controller of another cluster.
    package struct Introduction: Sendable, Hashable, Codable {
        /// The header that contains `text`.
        package static let header = "holdfast-cluster"

        package var model: String
        package var cursorBase: UInt64
        /// The addresses at which the connection is meant to end: in an answer those of the controller itself, and in a
        /// call that of the old member.
        package var addresses: [String]

        package init(model: String, cursorBase: UInt64, addresses: [String]) {
            (self.model, self.cursorBase, self.addresses) = (model, cursorBase, addresses)
        }

        package init?(text: String) {
            guard let decoded = try? JSONDecoder().decode(Self.self, from: Data(text.utf8)) else { return nil }
            self = decoded
        }

        package var text: String? { try? String(decoding: JSONEncoder().encode(self), as: UTF8.self) }
    }

    private let model: String
    /// That of this controller's own cluster. Nil until Raft has loaded or received a snapshot.
    package var cursorBase: UInt64?
    /// The largest `cursorBase` of the clusters that were found in place of a member.
    private var latestFound: UInt64 = 0

    package init(model: String) { self.model = model }

    /// Records the controller at the other end of a connection to `address`, which is the address of a member.
    ///
    /// The controller counts only if it names that address too. Otherwise stale DNS could lead to another cluster.
    package mutating func found(_ other: Introduction, at address: String) {
        guard other.model == self.model, other.addresses.contains(address) else { return }
        self.latestFound = max(self.latestFound, other.cursorBase)
    }

    package var isReplaced: Bool { self.cursorBase.map { $0 < self.latestFound } ?? false }
}

extension ControllerIdentity {
    /// The addresses that this controller has as a member.
    package var ownAddresses: [String] {
        self.controllers.first { $0.id == self.id }.map { [$0.address, $0.peerAddress].compactMap(\.self) } ?? []
    }

    /// Returns nil until this controller knows when its cluster was founded.
    package func introduction(for addresses: [String]) -> Succession.Introduction? {
        self.succession.withLock { $0.cursorBase }.map {
            Succession.Introduction(model: self.model, cursorBase: $0, addresses: addresses)
        }
    }

    /// Changes `succession`, and ends this controller for good if its cluster turns out to be replaced. Returns whether
    /// it is.
    @discardableResult
    package func updateSuccession(_ change: (inout Succession) -> Void) -> Bool {
        let isReplaced = self.succession.withLock { succession in
            change(&succession)
            return succession.isReplaced
        }
        if isReplaced { self.starts?.refuse(.replaced, as: self.id) }
        return isReplaced
    }

    /// Whether a certificate comes from an authority that this controller trusts, for whichever cluster.
    package func sharesAuthority(with certificate: NIOSSLCertificate) -> Bool {
        (try? Certificate(der: certificate.toDERBytes())).map(self.trustsIssuer) ?? false
    }
}
