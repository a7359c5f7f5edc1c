package import FoundationEssentials
package import NIOSSL

/// The credentials that an empty controller (one without data) needs to found or join a cluster. The secret contains no
/// leases, and stays valid until the authority is replaced.
package struct ClusterSecret: Sendable, Codable {
    package static let largestFile = 64 << 10
    /// The certificate of an empty controller contains this text instead of a cluster's id, so that no member accepts
    /// the controller as a peer.
    private static let noCluster = "none"

    private let certificate: String
    private let key: String
    /// The administrators of a new cluster.
    package var accounts: [Account]
    /// The addresses of the only cluster that this secret can found. If nil, the secret can only join or restore a
    /// cluster.
    package private(set) var founders: [String]?

    private enum CodingKeys: String, CodingKey {
        case certificate = "ca-certificate"
        case key = "ca-key"
        case accounts, founders
    }

    private init(authority: CertificateAndKey, accounts: [Account]) {
        (self.certificate, self.key, self.accounts) = (authority.certificate, authority.privateKey, accounts)
    }

    /// Creates a secret with a new authority.
    package init(administratorToken token: String, founders: [String]? = nil, now: Date = Date()) throws {
        self.init(
            authority: try ClusterAuthority(clusterID: UUID().uuidString.lowercased(), now: now).pem,
            accounts: [Account(name: ClusterBootstrap.administrator, tokenHash: Account.hash(of: token))]
        )
        self.founders = founders
    }

    /// Reads the current secret from the files of a member. The result has no `founders`.
    package init(of files: IdentityFiles) throws {
        let cluster = try files.readDescription()
        self.init(authority: try files.signer(of: cluster).pem, accounts: cluster.accounts)
    }

    package init(path: String) throws(IdentityError) {
        guard let data = try? Data(contentsOf: URL(filePath: path), options: .mappedIfSafe) else {
            throw IdentityError(.inaccessible, "cannot read \(path): check \"cluster-secret\" and the permissions")
        }
        guard data.count <= Self.largestFile, let secret = try? JSONDecoder().decode(Self.self, from: data),
            (try? Certificate(pem: secret.certificate).belongs(to: PrivateKey(pem: secret.key))) == true
        else {
            throw IdentityError(
                .malformed,
                "\(path) is not a cluster's secret: use the output of 'holdfastd secret show' on a member, or 'holdfastd secret create' for a new cluster"
            )
        }
        self = secret
    }

    package var authority: CertificateAndKey { CertificateAndKey(certificate: self.certificate, privateKey: self.key) }

    /// Whether both secrets have the same authority. Their administrators can differ.
    package func hasSameAuthority(as other: Self) -> Bool {
        (try? Certificate(pem: self.certificate).belongs(to: PrivateKey(pem: other.key))) == true
    }

    /// Returns why this secret must not found a cluster of these controllers, and the remedy. Returns nil if it may.
    package func objection(toFounding controllers: [ClusterController], fromBackup: Bool) -> String? {
        guard let founders = self.founders else {
            return fromBackup
                ? nil
                : "its secret never founds an empty cluster: start the members with their data, and list them in "
                    + "\"controllers\". If all data is lost, see 'Restore a backup' in containers.md"
        }
        guard Set(founders) != Set(controllers.map(\.address)) else { return nil }
        return "its secret founds only a cluster of \(founders.joined(separator: ", ")): "
            + "list exactly these in \"controllers\""
    }

    package func text() throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        return String(decoding: try encoder.encode(self), as: UTF8.self) + "\n"
    }

    /// Returns an identity with which an empty controller can prove that it has this secret.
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

    /// Whether a certificate belongs to a temporary identity from an authority that `identity` still trusts.
    package static func isProved(by certificate: NIOSSLCertificate, to identity: ControllerIdentity) -> Bool {
        guard let parsed = try? Certificate(der: certificate.toDERBytes()) else { return false }
        return (try? ControllerURI(of: parsed))?.clusterID == Self.noCluster && identity.trustsIssuer(of: parsed)
    }
}
