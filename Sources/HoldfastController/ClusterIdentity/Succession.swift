import FoundationEssentials
import HoldfastWire
package import NIOSSL

/// The protocol that keeps two clusters from granting the same leases.
///
/// It applies to clusters with the same authority and the same first model. TLS checks the authority. An open cluster
/// calls the members of the clusters that it replaces, and every controller calls the members to which it has no link,
/// because a restored cluster may use their addresses.
///
/// The first call only asks for the other controller's `Introduction`. If `Standing.effect` concerns that controller, a
/// second call brings it the caller's introduction.
package enum Succession {
    package static let path = "/succession"
    /// How often a controller repeats its calls.
    package static let callInterval = Duration.seconds(1)
    /// How long a restarted controller waits for a call before it starts an election.
    package static let pauseAfterRestart = Self.callInterval * 2

    /// What a controller says about itself to a controller of another cluster.
    package struct Introduction: Sendable, Hashable, Codable {
        /// The header that contains `text`.
        package static let header = "holdfast-cluster"

        private let model: String
        private let cursorBase: UInt64
        /// The addresses at which the connection is meant to end: in an answer those of the controller itself, and in a
        /// call the one that was called.
        private let addresses: [String]
        /// Nil in release 1.0.0-rc.3, which introduces only open clusters.
        package var standing: Standing?

        package init(model: String, cursorBase: UInt64, addresses: [String], standing: Standing? = nil) {
            (self.model, self.cursorBase, self.addresses, self.standing) = (model, cursorBase, addresses, standing)
        }

        package init?(text: String) {
            guard let decoded = try? JSONDecoder().decode(Self.self, from: Data(text.utf8)) else { return nil }
            self = decoded
        }

        package var text: String? { try? String(decoding: JSONEncoder().encode(self), as: UTF8.self) }

        /// Returns the standing if the controller has this model, and names one of the addresses at which the
        /// connection has ended. Otherwise stale DNS could lead to another cluster.
        package func standing(model: String, at addresses: [String]) -> Standing? {
            guard self.model == model, addresses.contains(where: self.addresses.contains) else { return nil }
            if let standing: Standing = self.standing { return standing }
            // Release 1.0.0-rc.3 ignores the answer, so it neither closes nor shuts down.
            var standing = Standing(
                cursorBase: self.cursorBase,
                members: [MemberAddress(id: 0, address: "an unknown address")]
            )
            standing.isServing = true
            return standing
        }
    }
}

extension ControllerIdentity {
    /// The addresses that this controller has as a member.
    package var ownAddresses: [String] {
        self.controllers.first { $0.id == self.id }.map { [$0.address, $0.peerAddress].compactMap(\.self) } ?? []
    }

    /// Whether a certificate comes from an authority that this controller trusts, for whichever cluster.
    package func sharesAuthority(with certificate: NIOSSLCertificate) -> Bool {
        (try? Certificate(der: certificate.toDERBytes())).map(self.trustsIssuer) ?? false
    }
}
