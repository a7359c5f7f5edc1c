package import FoundationEssentials
package import HoldfastWire
package import NIOSSL

/// The credentials that an empty controller (one without data) needs to create ("found") a cluster or to join one. The
/// secret contains no leases, and stays valid until the cluster's certificate authority is replaced.
package struct ClusterSecret: Sendable, Codable {
    /// What the replicated table of accounts had recorded when the secret was made.
    package struct AccountChanges: Sendable, Codable {
        /// The version of the table.
        package var version: UInt64
        /// The administrators that were added, rotated or removed since the cluster's founding.
        package var names: [String]

        package init(version: UInt64, names: [String]) { (self.version, self.names) = (version, names) }
    }

    package static let largestFile = 64 << 10
    /// A controller that has no data yet uses a temporary certificate, which contains this text in place of a cluster
    /// id. So the members of a cluster never mistake that controller for one of their peers.
    private static let noCluster = "none"

    private let certificate: String
    private let key: String
    /// The administrators of a new cluster.
    package var accounts: [Account]
    /// Nil in a cluster's first secret, and in the secrets of release 1.0.0-rc.1.
    package var accountChanges: AccountChanges?
    /// The addresses of the controllers that may create a new cluster with this secret. If nil, the secret can only be
    /// used to join a cluster or to restore one from a backup.
    package private(set) var founders: [String]?
    /// The first model of the cluster that the secret comes from. Nil in a cluster's first secret, and in the secrets
    /// of release 1.0.0-rc.3.
    package var model: String?

    private enum CodingKeys: String, CodingKey {
        case certificate = "ca-certificate"
        case key = "ca-key"
        case accountChanges = "account-changes"
        case accounts, founders, model
    }

    private init(authority: CertificateAndKey, accounts: [Account]) {
        (self.certificate, self.key, self.accounts) = (authority.certificate, authority.privateKey, accounts)
    }

    /// Creates a secret with a new certificate authority.
    package init(administratorToken token: String, founders: [String]? = nil, now: Date = Date()) throws {
        self.init(
            authority: try ClusterAuthority(clusterID: UUID().uuidString.lowercased(), now: now).pem,
            accounts: [Account(name: ClusterBootstrap.administrator, tokenHash: Account.hash(of: token))]
        )
        self.founders = founders
    }

    /// Builds the secret from the identity files of a controller that is a member of the cluster. The result has no
    /// `founders`, so it can only be used to join a cluster or to restore one from a backup.
    package init(of files: IdentityFiles) throws {
        let cluster = try files.readDescription()
        self.init(authority: try files.signer(of: cluster).pem, accounts: cluster.accounts)
        self.model = cluster.model
    }

    package init(path: String) throws(IdentityError) {
        guard let data = try? Data(contentsOf: URL(filePath: path), options: .mappedIfSafe) else {
            throw IdentityError(.inaccessible, "cannot read \(path): check \"cluster-secret\" and the permissions")
        }
        func malformed(_ cause: String) -> IdentityError {
            IdentityError(
                .malformed,
                "\(path) is not a cluster's secret (\(cause)): use the output of 'holdfastd secret show' on a member, or 'holdfastd secret create' for a new cluster"
            )
        }
        guard data.count <= Self.largestFile else { throw malformed("it has more than \(Self.largestFile) bytes") }
        do { self = try JSONFile(data).decoded(as: Self.self) } catch { throw malformed(error.description) }
        guard self.accounts.allSatisfy(\.isValid) else { throw malformed("\"accounts\" has an invalid name or hash") }
        guard self.hasSameAuthority(as: self) else {
            throw malformed("\"ca-certificate\" and \"ca-key\" must be a PEM certificate and its key")
        }
    }

    package var authority: CertificateAndKey { CertificateAndKey(certificate: self.certificate, privateKey: self.key) }

    /// Whether both secrets have the same certificate authority. Their administrator accounts can differ.
    package func hasSameAuthority(as other: Self) -> Bool {
        (try? Certificate(pem: self.certificate).belongs(to: PrivateKey(pem: other.key))) == true
    }

    /// Checks whether `controllers` may create a cluster without a backup. Returns nil if they may, and otherwise the
    /// reason and a remedy.
    package func objection(toFounding controllers: [ClusterController], now: Date) -> String? {
        guard let founders = self.founders else {
            return "its secret comes from a running cluster, and never creates an empty one: add --from with a backup, "
                + "or use a secret from 'holdfastd secret create'"
        }
        guard self.isNew(now: now) else {
            return "its secret is over a day old, so its cluster may have existed and lost its data. To restore that "
                + "cluster, add --from with a backup. For an empty one, stop all holders, run 'holdfastd secret create' "
                + "with a new directory, restart the controllers with its secret.json, and use its client.json"
        }
        guard Set(founders) != Set(controllers.map(\.address)) else { return nil }
        return "its secret creates only a cluster of \(founders.joined(separator: ", ")): "
            + "list exactly these in \"controllers\""
    }

    /// Returns a reason and a remedy if the backup is known to come from another cluster than this secret, or from a
    /// time when the secret's authority had been replaced.
    package func objection(toRestoring backup: BackupHeader, now: Date) -> String? {
        guard let trusted: [String: UInt64] = backup.origin?.authorities,
            let own = try? Certificate(pem: self.certificate),
            trusted[own.fingerprint] == nil, !self.isNew(now: now)
        else { return nil }
        let mayBeLater: Bool =
            self.founders == nil && self.model ?? backup.model == backup.model
            && trusted.values.allSatisfy { TimeInterval($0) <= own.notBefore.timeIntervalSince1970 }
        guard !mayBeLater else { return nil }
        return
            "this secret belongs to another cluster than the backup, or its CA was replaced: check that it is the right backup, and "
            + "use that cluster's current secret. To restore it with a new CA, give the controllers a new secret "
            + "from 'holdfastd secret create'"
    }

    /// Whether `holdfastd secret create` has made this secret within the last day. Only then does its use show what an
    /// operator wants today.
    private func isNew(now: Date) -> Bool {
        guard self.founders != nil, let start: Date = try? Certificate(pem: self.certificate).notBefore else {
            return false
        }
        return now <= start + ClusterAuthority.backdating + 86_400
    }

    package func text() throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        return String(decoding: try encoder.encode(self), as: UTF8.self) + "\n"
    }

    /// Returns an identity with which a controller that has no data yet can prove to other controllers that it has this
    /// secret.
    package func temporaryIdentity(of controller: ClusterController, now: Date) throws -> ControllerIdentity {
        try ControllerIdentity(
            cluster: ClusterDescription(
                clusterID: Self.noCluster,
                controllerID: controller.id,
                model: "",
                controllers: [controller],
                accounts: []
            ),
            authority: self.certificate,
            controller: ClusterAuthority(clusterID: Self.noCluster, pem: self.authority).issue(
                to: controller,
                now: now
            ),
            now: now
        )
    }

    /// Whether the owner of `certificate` has proved that it has the secret. That is the case if the certificate comes
    /// from `temporaryIdentity`, and `identity` still trusts its issuer.
    package static func isProved(by certificate: NIOSSLCertificate, to identity: ControllerIdentity) -> Bool {
        guard let parsed = try? Certificate(der: certificate.toDERBytes()) else { return false }
        return (try? ControllerURI(of: parsed))?.clusterID == Self.noCluster && identity.trustsIssuer(of: parsed)
    }
}
