package import FoundationEssentials
import Glibc
import HoldfastUtilities

/// The files of one controller's identity. `holdfastd bootstrap` writes them, and the controller reads them.
package struct IdentityFiles: Sendable, Hashable {
    package var directory: String

    package init(directory: String) { self.directory = directory }

    package var description: String { "\(self.directory)/cluster.json" }
    package var authority: String { "\(self.directory)/ca.pem" }
    package var certificate: String { "\(self.directory)/controller.pem" }
    package var privateKey: String { "\(self.directory)/controller.key" }
    /// The path of the certificate authority's private key, with which the controller renews its certificate. This file
    /// is optional.
    package var authorityKey: String { "\(self.directory)/ca.key" }
    /// The path of the private key of the certificate authority that will replace the current one. This file is usually
    /// missing or empty.
    var nextAuthorityKey: String { "\(self.directory)/next-ca.key" }

    /// Writes a new identity. Throws if the directory already contains one.
    package func write(
        _ cluster: ClusterDescription,
        authority: String,
        controller: CertificateAndKey
    ) throws(IdentityError) {
        try cluster.validate()
        guard !FileManager.default.fileExists(atPath: self.description) else {
            throw IdentityError(
                .alreadyExists,
                "\(self.directory) already contains the identity of a controller: choose another directory"
            )
        }
        do {
            try FileManager.default.createDirectory(
                atPath: self.directory,
                withIntermediateDirectories: true,
                attributes: [.posixPermissions: 0o700]
            )
        } catch {
            throw IdentityError(
                .inaccessible,
                "cannot create \(self.directory): choose a directory with write permission",
                cause: error
            )
        }
        try self.writing {
            try writePrivate(controller.privateKey, to: self.privateKey)
            try writePrivate(controller.certificate, to: self.certificate)
            try writePrivate(authority, to: self.authority)
            try writePrivate(cluster.text(), to: self.description)
        }
    }

    /// Reads and checks the identity. Renews the certificate if it has expired while the controller was stopped.
    package func load(now: Date = Date()) throws(IdentityError) -> ControllerIdentity {
        try self.finishReplacing()
        let cluster = try self.readDescription()
        if let old = try? Certificate(pem: self.read(self.certificate)),
            old.notAfter < now || self.isEarly(old, now: now),
            (try? ControllerURI(of: old))?.controllerID == cluster.controllerID,
            let renewed = try? self.issue(to: cluster, by: self.signer(of: cluster), now: now)
        {
            try self.replace(renewed)
        }
        return try ControllerIdentity(
            cluster: cluster,
            authority: self.read(self.authority),
            controller: CertificateAndKey(
                certificate: self.read(self.certificate),
                privateKey: self.read(self.privateKey)
            ),
            now: now,
            files: self
        )
    }

    /// Throws if another release has written the data directory in a format that this release cannot read. Changes no
    /// file.
    ///
    /// Does not throw if `cluster.json` is missing or damaged, because `readDescription` reports that.
    package func checkVersion() throws(IdentityError) {
        struct Versioned: Decodable { let version: Int }
        guard
            let version = try? JSONDecoder().decode(Versioned.self, from: Data(self.read(self.description).utf8))
                .version,
            version != ClusterDescription.currentVersion
        else { return }
        throw IdentityError(
            .malformed,
            "\(self.description) has version \(version), but this release supports only \(ClusterDescription.currentVersion). "
                + "Start the release that wrote it, and see CHANGELOG.md"
        )
    }

    package func readDescription() throws(IdentityError) -> ClusterDescription {
        try self.checkVersion()
        let cluster: ClusterDescription
        do {
            cluster = try JSONDecoder().decode(
                ClusterDescription.self,
                from: Data(self.read(self.description).utf8)
            )
        } catch let error as IdentityError {
            throw error
        } catch {
            throw IdentityError(
                .malformed,
                "\(self.description) is not a valid cluster description: restore only this file, or see 'After damage to a data directory' in backups.md",
                cause: error
            )
        }
        try cluster.validate()
        return cluster
    }

    /// Deletes the authority's keys if the error says that this controller was removed from its cluster. They would
    /// give whoever gets the disk control of that cluster.
    package func deleteAuthorityKeys(ifRemoved error: any Error) {
        guard (error as? IdentityError)?.code == .refused(.removed) else { return }
        for path in [self.authorityKey, self.nextAuthorityKey] { unlink(path) }
        try? synchronize(self.directory)
    }

    // MARK: Renewing

    /// Whether a certificate with this expiry should be renewed. That is the case in the last third of its lifetime.
    static func isDue(_ expiry: Date, now: Date) -> Bool { expiry < now + ClusterAuthority.year / 3 }

    /// Whether a certificate was issued while the clock was far ahead: it is not valid yet, although its issuer is.
    static func isEarly(start: Date, issuerStart: Date, now: Date) -> Bool { issuerStart <= now && now < start }

    private func isEarly(_ certificate: Certificate, now: Date) -> Bool {
        let issuer = try? Certificate.all(in: self.read(self.authority)).first(where: certificate.isSigned)
        return issuer.map { Self.isEarly(start: certificate.notBefore, issuerStart: $0.notBefore, now: now) } ?? false
    }

    /// Returns the trusted certificate authority whose private key is in the file at the path `key`. The default path
    /// is `authorityKey`.
    func signer(of cluster: ClusterDescription, key: String? = nil) throws -> ClusterAuthority {
        let path = key ?? self.authorityKey
        guard let text = try? self.read(path), let key = try? PrivateKey(pem: text),
            let certificate = try Certificate.all(in: self.read(self.authority)).first(where: { $0.belongs(to: key) })
        else {
            throw IdentityError(
                .missing,
                "\(path) does not contain the key of a trusted CA: copy it from another controller"
            )
        }
        return try ClusterAuthority(
            clusterID: cluster.clusterID,
            pem: .init(certificate: certificate.pem(), privateKey: text)
        )
    }

    /// Creates a new key and certificate for the controller. Returns the contents of their files, by path.
    func issue(to cluster: ClusterDescription, by authority: ClusterAuthority, names: [String] = [], now: Date) throws
        -> [String: String]
    {
        guard let controller = cluster.controllers.first(where: { $0.id == cluster.controllerID }) else { return [:] }
        let issued = try authority.issue(to: controller, names: names, now: now)
        return [self.certificate: issued.certificate, self.privateKey: issued.privateKey]
    }

    /// The directory with complete new files that have not been moved into place yet.
    private var replacements: String { "\(self.directory)/replacements" }

    /// Replaces several files. After a crash, `finishReplacing` ensures that either all or none of them have changed.
    func replace(_ contents: [String: String]) throws(IdentityError) {
        let incomplete = self.replacements + ".tmp"
        try self.writing {
            try? FileManager.default.removeItem(atPath: incomplete)
            try FileManager.default.createDirectory(atPath: incomplete, withIntermediateDirectories: false)
            for (path, text) in contents {
                try writePrivate(text, to: incomplete + path.dropFirst(self.directory.count))
            }
            try synchronize(incomplete)
            try FileManager.default.moveItem(atPath: incomplete, toPath: self.replacements)
            try synchronize(self.directory)
        }
        try self.finishReplacing()
    }

    func finishReplacing() throws(IdentityError) {
        guard let names = try? FileManager.default.contentsOfDirectory(atPath: self.replacements) else { return }
        try self.writing {
            for name in names where rename("\(self.replacements)/\(name)", "\(self.directory)/\(name)") != 0 {
                throw CocoaError(.fileWriteUnknown)
            }
            try synchronize(self.directory)
            try FileManager.default.removeItem(atPath: self.replacements)
        }
    }

    private func writing(_ body: () throws -> Void) throws(IdentityError) {
        do { try body() } catch {
            throw IdentityError(
                .inaccessible,
                "cannot write to \(self.directory): check its permissions and the free space",
                cause: error
            )
        }
    }

    func read(_ path: String) throws(IdentityError) -> String {
        guard !isMissing(path: path) else {
            throw IdentityError(
                .missing,
                "\(path) does not exist: restore only this file, or see 'After damage to a data directory' in backups.md"
            )
        }
        guard let data = FileManager.default.contents(atPath: path), data.count <= Self.largestFile else {
            throw IdentityError(
                .inaccessible,
                "\(path) cannot be read: check the disk, and its owner, permissions and size"
            )
        }
        return String(decoding: data, as: UTF8.self).withoutByteOrderMarks
    }

    private static let largestFile = 1 << 20
}

/// Writes a file that only its owner can read. If the text cannot be written, an existing file is unchanged.
package func writePrivate(_ text: String, to path: String) throws {
    try Data(text.utf8).write(to: URL(filePath: path), options: .atomic)
    try FileManager.default.setAttributes([.posixPermissions: 0o600], ofItemAtPath: path)
    try synchronize(path)
}
