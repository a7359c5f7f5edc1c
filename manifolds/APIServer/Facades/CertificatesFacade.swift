import FoundationEssentials
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire

extension Facade {
    /// `Certificates` version 1, with which administrators see and replace the certificates of one controller.
    /// `CertificateStore` explains how to replace the cluster's certificate authority.
    static let certificates = Facade(
        name: "Certificates",
        version: 1,
        audience: .users,
        role: .admin,
        methods: [
            "Show": .certificates(nil) { _, _ in },
            "ReplaceKey": .certificates("replace the controller's key") { store, _ in try store.replaceKey(now: Date())
            },
            "TrustAuthority": .certificates("trust a new CA", knowing: ["certificate", "key"]) { store, fields in
                guard let certificate = fields.raw("certificate")?.string, let key = fields.raw("key")?.string,
                    certificate.utf8.count + key.utf8.count <= 16 << 10
                else {
                    throw RPCFailure.notValid(
                        "\"certificate\" and \"key\" must be PEM strings of at most 16 KiB together"
                    )
                }
                try store.trust(CertificateAndKey(certificate: certificate, privateKey: key), now: Date())
            },
            "UseAuthority": .certificates("use the new CA") { store, _ in try store.useNextAuthority(now: Date())
            },
            "RemoveAuthorities": .certificates("remove old CAs") { store, _ in
                try store.removeOtherAuthorities(now: Date())
            },
            // This method creates a new certificate authority, and returns it without storing it. It never returns an
            // existing private key, so a stolen account token does not reveal one.
            "NewAuthority": .task { call async throws(RPCFailure) in
                guard let new = try? ClusterAuthority(clusterID: call.services.identity.clusterID).pem else {
                    throw RPCFailure(code: "", message: "cannot create a key")
                }
                return .value(["certificate": .string(new.certificate), "key": .string(new.privateKey)])
            },
        ]
    )
}

extension Facade.Method {
    /// Creates a method that calls `body`, and then describes the certificates.
    ///
    /// - Parameter action: describes the change in the audit log. `nil` if the method changes nothing.
    fileprivate static func certificates(
        _ action: String?,
        knowing known: [String] = [],
        _ body: @escaping @Sendable (CertificateStore, Fields) throws -> Void
    ) -> Self {
        .task { call async throws(RPCFailure) in
            let (fields, identity) = (try Fields(call.parameters, knowing: known), call.services.identity)
            if let action {
                // Get the latest accounts from the leader first. Otherwise a controller that is cut off from the
                // cluster could accept a revoked account token for this change.
                _ = try await call.currentAccounts()
                call.services.audit.record(.certificatesRequested, call.client, "requested to \(action)")
            }
            let store = identity.certificates
            do { try body(store, fields) } catch {
                throw error as? RPCFailure ?? RPCFailure(code: "", message: "\(error)")
            }
            let current = store.current
            var answer: JSONObject = [
                "id": .int(Int64(clamping: identity.id)), "certificate": current.own.json,
                "issuer": current.issuer.json,
                "authorities": .array(current.authorities.map(\.json)), "ca-certificate": .string(current.authority),
                "renews": .bool(store.canRenew),
            ]
            answer["next-authority"] = store.nextAuthority.map(JSONValue.string)
            return .value(.object(answer))
        }
    }
}

extension Certificates.Summary {
    fileprivate var json: JSONValue {
        ["sha256": .string(self.fingerprint), "expires": .string(self.expiry.formatted(.iso8601))]
    }
}
