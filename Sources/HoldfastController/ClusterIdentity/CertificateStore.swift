package import FoundationEssentials
import HoldfastUtilities

/// Provides the current certificates of a controller, and changes them while it runs. Thread-safe.
///
/// All methods use files, and block the calling thread. If a method throws an error, the current certificates stay in
/// use.
///
/// Replacing the cluster's certificate authority takes three steps: `trust`, `useNextAuthority` and
/// `removeOtherAuthorities`. All controllers must complete one step before any begins the next. Each step can be
/// repeated.
package final class CertificateStore: Sendable {
    private let cluster: ClusterDescription
    private let files: IdentityFiles?
    private let certificates: Locked<Certificates>
    /// Held while the files are used. Reading `current` does not wait for this lock.
    private let fileLock = Locked(())
    /// Additional host names and IP addresses for the controller's certificate, from `TLSSettings.names`.
    private let names = Locked<[String]>([])

    init(_ current: Certificates, cluster: ClusterDescription, files: IdentityFiles?) {
        self.certificates = Locked(current)
        self.cluster = cluster
        self.files = files
    }

    package var current: Certificates { self.certificates.withLock { $0 } }

    /// Whether this controller has the private key of a certificate authority, so that it can renew its own
    /// certificate.
    package var canRenew: Bool { (try? self.files?.signer(of: self.cluster)) != nil }

    /// Loads the certificate files if they have changed. Then renews the controller's certificate if its renewal is
    /// due.
    package func refresh(now: Date) throws(IdentityError) {
        guard self.files != nil else { return }
        try self.change(now: now) { _ in [:] }
        let (own, issuer) = (self.current.own, self.current.issuer)
        let isEarly = IdentityFiles.isEarly(start: own.start, issuerStart: issuer.start, now: now)
        guard isEarly || IdentityFiles.isDue(own.expiry, now: now), self.canRenew else { return }
        try self.replaceKey(now: now)
    }

    /// Applies the TLS settings. Loads the external certificate that the operator has configured for clients, and
    /// reissues the controller's own certificate if it lacks one of `settings.names`. Returns whether the external
    /// certificate has changed.
    package func apply(_ settings: TLSSettings, now: Date) throws(IdentityError) -> Bool {
        self.names.withLock { $0 = settings.names }
        // Load the external certificate, but keep any error until the end of this method. An invalid external
        // certificate must not prevent the update of the controller's own certificate below.
        let isReplaced = Result { () throws(IdentityError) in try self.useExternal(settings.read(), now: now) }
        if !settings.names.isEmpty, let own = try? Certificate(pem: self.current.controller.certificate),
            !settings.names.allSatisfy(own.isValid)
        {
            try self.replaceKey(now: now)
        }
        return try isReplaced.get()
    }

    private func useExternal(_ pem: CertificateAndKey?, now: Date) throws(IdentityError) -> Bool {
        guard pem != self.current.external.withLock({ $0?.pem }) else { return false }
        let new = try pem.map { pem throws(IdentityError) in try ExternalCertificate(pem, now: now) }
        self.current.external.withLock { $0 = new }
        return true
    }

    /// Takes over the external certificate from the store `earlier`. This is the certificate that the operator has
    /// configured for client connections. It is not read from its files again, because they may have become invalid in
    /// the meantime.
    package func inherit(from earlier: CertificateStore) {
        let external = earlier.current.external.withLock { $0 }
        self.current.external.withLock { $0 = external }
    }

    /// Creates a new key and a new certificate for this controller.
    package func replaceKey(now: Date) throws(IdentityError) {
        try self.change(now: now) {
            try $0.issue(to: self.cluster, by: $0.signer(of: self.cluster), names: self.names.withLock { $0 }, now: now)
        }
    }

    /// Creates the identity of the new controller `cluster.controllerID`. Returns the contents of its files, by their
    /// paths in its data directory.
    package func identityFiles(for cluster: ClusterDescription, now: Date) throws -> [String: String] {
        try cluster.validate()
        guard let files = self.files else { throw IdentityError(.missing, "this controller has no data directory") }
        let (signer, new) = (try files.signer(of: self.cluster), IdentityFiles(directory: "identity"))
        var contents = try new.issue(to: cluster, by: signer, now: now)
        contents[new.authority] = self.current.authority
        if self.nextAuthority != nil { contents[new.nextAuthorityKey] = try files.read(files.nextAuthorityKey) }
        contents[new.authorityKey] = signer.pem.privateKey
        contents[new.description] = try cluster.text()
        return contents
    }

    /// The fingerprint of the certificate authority that will replace the current one, as last passed to `trust`. `nil`
    /// after `removeOtherAuthorities`.
    package var nextAuthority: String? {
        self.files.flatMap {
            try? Certificate(pem: $0.signer(of: self.cluster, key: $0.nextAuthorityKey).pem.certificate).fingerprint
        }
    }

    /// Trusts the certificate authority `next` in addition to the current ones, and stores its private key.
    package func trust(_ next: CertificateAndKey, now: Date) throws(IdentityError) {
        try self.change(now: now) { files in
            let certificate = try Certificate(pem: next.certificate)
            guard certificate.belongs(to: try PrivateKey(pem: next.privateKey)) else {
                throw IdentityError(.mismatched, "the key of the new CA does not belong to its certificate")
            }
            let others = try Certificate.all(in: files.read(files.authority)).filter {
                $0.fingerprint != certificate.fingerprint
            }
            let bundle = try (others + [certificate]).map { try $0.pem() }.joined()
            return [files.authority: bundle, files.nextAuthorityKey: next.privateKey]
        }
    }

    /// Replaces this controller's private key and certificate. The authority that was passed to `trust` issues the new
    /// certificate.
    package func useNextAuthority(now: Date) throws(IdentityError) {
        try self.change(now: now) { files in
            let next = try files.signer(of: self.cluster, key: files.nextAuthorityKey)
            var changes = try files.issue(to: self.cluster, by: next, names: self.names.withLock { $0 }, now: now)
            changes[files.authorityKey] = next.pem.privateKey
            return changes
        }
    }

    /// Stops trusting all certificate authorities except the one whose private key is in `ca.key`. Throws if this
    /// controller's certificate still comes from one of the others.
    package func removeOtherAuthorities(now: Date) throws(IdentityError) {
        try self.change(now: now) { files in
            [files.authority: try files.signer(of: self.cluster).pem.certificate, files.nextAuthorityKey: ""]
        }
    }

    /// Calls `changes`, which returns new file contents, keyed by path. Checks these contents, writes the files, and
    /// then uses the new certificates.
    private func change(now: Date, _ changes: (IdentityFiles) throws -> [String: String]) throws(IdentityError) {
        guard let files = self.files else { throw IdentityError(.missing, "this controller's identity has no files") }
        do {
            try self.fileLock.withLock { _ in
                try files.finishReplacing()
                let changes = try changes(files)
                func text(_ path: String) throws -> String { try changes[path] ?? files.read(path) }
                let authority = try text(files.authority)
                let controller = CertificateAndKey(
                    certificate: try text(files.certificate),
                    privateKey: try text(files.privateKey)
                )
                var new = self.current
                if authority != new.authority || controller != new.controller {
                    new = try Certificates(
                        cluster: self.cluster,
                        authority: authority,
                        controller: controller,
                        now: now,
                        external: new.external
                    )
                }
                if !changes.isEmpty { try files.replace(changes) }
                self.certificates.withLock { $0 = new }
            }
        } catch {
            throw error as? IdentityError
                ?? IdentityError(.malformed, "a certificate or key is not valid PEM text", cause: error)
        }
    }
}
