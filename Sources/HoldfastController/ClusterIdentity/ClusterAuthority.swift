package import FoundationEssentials
import HoldfastUtilities

/// A certificate and its private key, in PEM format.
package struct CertificateAndKey: Sendable, Hashable {
    package var certificate: String
    package var privateKey: String

    package init(certificate: String, privateKey: String) {
        self.certificate = certificate
        self.privateKey = privateKey
    }
}

/// The certificate authority of a cluster. It signs the controllers' certificates. `holdfastd bootstrap` creates it.
package struct ClusterAuthority: Sendable {
    package let clusterID: String
    /// The authority's certificate and private key. Keep the key secret, because it can sign certificates for new
    /// controllers.
    package let pem: CertificateAndKey

    /// Creates a new authority that is valid for twenty years.
    package init(clusterID: String, now: Date = Date()) throws {
        self.clusterID = clusterID
        let key = try PrivateKey()
        let certificate = try Certificate(
            // Each authority needs a unique name, because TLS finds the issuer of a certificate by name. Keep the
            // prefix "Holdfast cluster ", because clients use it to recognize the authority of a cluster.
            name: "Holdfast cluster \(clusterID) \(UInt32.random(in: .min ... .max))",
            key: key,
            validity: now - Self.backdating...now + 20 * Self.year,
            issuer: nil,
            issuerKey: key,
            extensions: [
                "basicConstraints": "critical,CA:TRUE,pathlen:0", "keyUsage": "critical,keyCertSign,cRLSign",
                "subjectKeyIdentifier": "hash",
            ]
        )
        self.pem = CertificateAndKey(certificate: try certificate.pem(), privateKey: try key.pem())
    }

    /// Creates the authority from its existing certificate and key.
    package init(clusterID: String, pem: CertificateAndKey) throws {
        self.clusterID = clusterID
        self.pem = pem
    }

    /// Creates the certificate of a controller. The certificate is valid for the hosts `juju-apiserver` and
    /// `localhost`, for the host in the controller's address, and for `names`.
    ///
    /// It also contains a `ControllerURI`, from which other controllers read the controller's id.
    package func issue(
        to controller: ClusterController,
        names: [String] = [],
        now: Date = Date(),
        validFor lifetime: TimeInterval = year
    ) throws -> CertificateAndKey {
        let host = try HostAndPort(controller.address).host
        // The host is added to a comma-separated list of names below. A comma in the host would add a second name to
        // the certificate.
        guard !host.contains(where: { $0 == "," || $0.isNewline }) else {
            throw IdentityError(.invalidCluster, "\"\(host)\" is not a valid host name")
        }
        let hosts = ([host] + names).map { "\(isIPAddress($0) ? "IP" : "DNS"):\($0)" }
        let uri = ControllerURI(clusterID: self.clusterID, controllerID: controller.id)
        let key = try PrivateKey()
        let issuer = try Certificate(pem: self.pem.certificate)
        let certificate = try Certificate(
            name: "controller-\(controller.id)",
            key: key,
            validity: min(max(issuer.notBefore, now - Self.longestBackdating), now)...now + lifetime,
            issuer: issuer,
            issuerKey: try PrivateKey(pem: self.pem.privateKey),
            extensions: [
                "basicConstraints": "critical,CA:FALSE", "keyUsage": "critical,digitalSignature",
                "extendedKeyUsage": "serverAuth,clientAuth", "authorityKeyIdentifier": "keyid:always",
                "subjectAltName":
                    "URI:\(uri),DNS:juju-apiserver,DNS:localhost,\(hosts.joined(separator: ","))",
            ]
        )
        return CertificateAndKey(certificate: try certificate.pem(), privateKey: try key.pem())
    }

    /// How long before its creation an authority becomes valid.
    static let backdating: TimeInterval = 60
    package static let year: TimeInterval = 365 * 86_400
    /// A certificate is backdated, so that a machine whose clock is behind accepts it. This time is limited, because
    /// macOS and iOS reject a server's certificate that is valid for more than 825 days.
    private static let longestBackdating: TimeInterval = 450 * 86_400
}

/// Identifies a controller in its certificate: `holdfast://CLUSTER/controller/ID`.
struct ControllerURI: CustomStringConvertible {
    var clusterID: String
    var controllerID: UInt64

    init(clusterID: String, controllerID: UInt64) {
        self.clusterID = clusterID
        self.controllerID = controllerID
    }

    /// Finds the URI in a certificate.
    init(of certificate: Certificate) throws(IdentityError) {
        for uri in certificate.uris {
            let parts = uri.split(separator: "/", omittingEmptySubsequences: false)
            guard parts.count == 5, parts[0] == "holdfast:", parts[1].isEmpty, parts[3] == "controller",
                let id = UInt64(parts[4]), id > 0
            else { continue }
            self.init(clusterID: String(parts[2]), controllerID: id)
            return
        }
        throw IdentityError(.foreign, "the certificate does not belong to a controller of a Holdfast cluster")
    }

    var description: String { "holdfast://\(self.clusterID)/controller/\(self.controllerID)" }
}

/// The data of a new cluster: its certificates, its controllers and the account of its administrator.
package struct ClusterBootstrap: Sendable {
    package let clusterID: String
    package let model: String
    package let authority: CertificateAndKey
    package let controllers: [(cluster: ClusterDescription, certificate: CertificateAndKey)]
    /// The token with which the administrator logs in. The controllers store only its hash.
    package let administratorToken: String

    /// The name of the administrator's account.
    package static let administrator = "user-admin"

    /// Creates a cluster. If `secret` is set, the cluster takes its certificate authority and its administrator
    /// accounts from the secret, and `administratorToken` is empty.
    package init(
        controllers: [ClusterController],
        model: String? = nil,
        secret: ClusterSecret? = nil,
        now: Date = Date()
    ) throws {
        let clusterID = UUID().uuidString.lowercased()
        let model = model ?? UUID().uuidString.lowercased()
        let token = secret == nil ? Account.randomToken() : ""
        let secret = try secret ?? ClusterSecret(administratorToken: token, now: now)
        let authority = try ClusterAuthority(clusterID: clusterID, pem: secret.authority)
        self.clusterID = clusterID
        self.model = model
        self.administratorToken = token
        self.authority = authority.pem
        self.controllers = try controllers.map { controller in
            let cluster = ClusterDescription(
                clusterID: clusterID,
                controllerID: controller.id,
                model: model,
                controllers: controllers,
                accounts: secret.accounts
            )
            try cluster.validate()
            return (cluster, try authority.issue(to: controller, now: now))
        }
    }

    /// The identities of all controllers. Tests and benchmarks use them to start a cluster without identity files.
    package func identities(now: Date = Date()) throws(IdentityError) -> [ControllerIdentity] {
        var identities: [ControllerIdentity] = []
        for (cluster, certificate) in self.controllers {
            identities.append(
                try ControllerIdentity(
                    cluster: cluster,
                    authority: self.authority.certificate,
                    controller: certificate,
                    now: now
                )
            )
        }
        return identities
    }
}
