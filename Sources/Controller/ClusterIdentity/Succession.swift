import FoundationEssentials
import HoldfastUtilities

/// Detects that a restored cluster has replaced this controller's cluster.
///
/// A cluster replaces another one if it has the same authority and the same first model, and was founded later. TLS
/// checks the authority. `LeaseState.cursorBase` shows the order of the foundings.
package struct Succession: Sendable {
    /// What a controller says about itself when it rejects a controller of another cluster.
    package struct Introduction: Sendable, Hashable, Codable {
        /// The header that contains `text`.
        package static let header = "holdfast-cluster"

        package var model: String
        package var cursorBase: UInt64
        /// The addresses that the controller has as a member.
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

    /// Records the controller that has answered at `address`, which is the address of a member.
    ///
    /// The controller counts only if that is its own address too. Otherwise stale DNS could lead to a cluster that was
    /// restored for practice.
    package mutating func found(_ other: Introduction, at address: String) {
        guard other.model == self.model, other.addresses.contains(address) else { return }
        self.latestFound = max(self.latestFound, other.cursorBase)
    }

    package var isReplaced: Bool { self.cursorBase.map { $0 < self.latestFound } ?? false }
}

extension ControllerIdentity {
    /// Nil until this controller knows when its cluster was founded.
    package var introduction: Succession.Introduction? {
        guard let cursorBase = self.succession.withLock({ $0.cursorBase }),
            let own = self.controllers.first(where: { $0.id == self.id })
        else { return nil }
        let addresses = [own.address, own.peerAddress].compactMap(\.self)
        return Succession.Introduction(model: self.model, cursorBase: cursorBase, addresses: addresses)
    }

    /// Changes `succession`, and ends this controller for good if its cluster turns out to be replaced.
    package func updateSuccession(_ change: (inout Succession) -> Void) {
        let isReplaced = self.succession.withLock { succession in
            change(&succession)
            return succession.isReplaced
        }
        if isReplaced { self.starts?.refuse(.replaced, as: self.id) }
    }
}
