import FoundationEssentials
import HoldfastController
import HoldfastUtilities
import NIOSSL
import Testing

@Suite struct ControllerIdentityTests {
    private static let controllers = [
        ClusterController(id: 1, address: "127.0.0.1:17070"),
        ClusterController(id: 2, address: "[::1]:17071"),
        ClusterController(id: 3, address: "three.example:17072"),
    ]

    private func directory() -> IdentityFiles {
        IdentityFiles(directory: FileManager.default.temporaryDirectory.path + "/holdfast-\(UUID().uuidString)")
    }

    private func written(_ bootstrap: ClusterBootstrap, controller index: Int = 0) throws -> IdentityFiles {
        let files = self.directory()
        let (cluster, certificate) = bootstrap.controllers[index]
        try files.write(cluster, authority: bootstrap.authority.certificate, controller: certificate)
        return files
    }

    @Test("an identity written by bootstrap can be loaded, and peers recognize its certificate")
    func roundTrip() throws {
        let bootstrap = try ClusterBootstrap(controllers: Self.controllers)
        let files = try self.written(bootstrap, controller: 2)
        defer { try? FileManager.default.removeItem(atPath: files.directory) }
        let identity = try files.load()
        #expect(identity.id == 3)
        #expect(identity.address == "three.example:17072")
        let pem = Array(bootstrap.controllers[1].certificate.certificate.utf8)
        let peer = try #require(try NIOSSLCertificate.fromPEMBytes(pem).first)
        #expect(try identity.peerID(of: peer) == 2)
    }

    @Test("a peer of another cluster with the same id is rejected")
    func foreignPeer() throws {
        let ours = try #require(try ClusterBootstrap(controllers: Self.controllers).identities().first)
        let theirs = try ClusterBootstrap(controllers: Self.controllers)
        let pem = Array(theirs.controllers[1].certificate.certificate.utf8)
        let peer = try #require(try NIOSSLCertificate.fromPEMBytes(pem).first)
        #expect { try ours.peerID(of: peer) } throws: { ($0 as? IdentityError)?.code == .foreign }
    }

    @Test("an expired certificate is rejected")
    func expired() throws {
        let now = Date()
        let bootstrap = try ClusterBootstrap(controllers: Self.controllers)
        let authority = try ClusterAuthority(clusterID: bootstrap.clusterID, pem: bootstrap.authority)
        let old = try authority.issue(to: Self.controllers[0], now: now - 7_200, validFor: 3_600)
        #expect {
            try ControllerIdentity(
                cluster: bootstrap.controllers[0].cluster,
                authority: bootstrap.authority.certificate,
                controller: old,
                now: now
            )
        } throws: {
            ($0 as? IdentityError)?.code == .expired
        }
    }

    @Test("a certificate of another authority or controller, or with another key, is rejected")
    func mixedUp() throws {
        let ours = try ClusterBootstrap(controllers: Self.controllers)
        let theirs = try ClusterBootstrap(controllers: Self.controllers)
        func code(_ certificate: CertificateAndKey) -> IdentityError.Code? {
            do throws(IdentityError) {
                _ = try ControllerIdentity(
                    cluster: ours.controllers[0].cluster,
                    authority: ours.authority.certificate,
                    controller: certificate,
                    now: Date()
                )
                return nil
            } catch { return error.code }
        }
        #expect(code(theirs.controllers[0].certificate) == .foreign)
        #expect(code(ours.controllers[1].certificate) == .foreign)
        var mixed = ours.controllers[0].certificate
        mixed.privateKey = ours.controllers[1].certificate.privateKey
        #expect(code(mixed) == .mismatched)
        #expect(code(ours.controllers[0].certificate) == nil)
    }

    /// Runs `body` with the files of a controller that has the authority's key.
    private func withRenewableFiles(_ body: (IdentityFiles) throws -> Void) throws {
        let bootstrap = try ClusterBootstrap(controllers: Self.controllers)
        let files = try self.written(bootstrap)
        defer { try? FileManager.default.removeItem(atPath: files.directory) }
        try writePrivate(bootstrap.authority.privateKey, to: files.authorityKey)
        try body(files)
    }

    @Test("a certificate is renewed in the last third of its time, and is valid even if the clock was ahead")
    func renewal() throws {
        try self.withRenewableFiles { files in
            let store = try files.load().certificates
            let first = store.current.own
            try store.refresh(now: Date() + 240 * 86_400)
            #expect(store.current.own == first)
            try store.refresh(now: Date() + 245 * 86_400)
            #expect(store.current.expiry > first.expiry)
            #expect(try files.load().certificates.current.own == store.current.own)
        }
    }

    @Test("a certificate that was issued while the clock was years ahead is replaced", arguments: [false, true])
    func clockFarAhead(restarts: Bool) throws {
        try self.withRenewableFiles { files in
            var store = try files.load(now: Date() + 1_500 * 86_400).certificates
            if restarts { store = try files.load().certificates } else { try store.refresh(now: Date()) }
            #expect(store.current.own.expiry < Date() + 366 * 86_400)
        }
    }

    @Test(
        "a certificate that has expired while the controller was stopped is renewed, but only with the authority's key"
    )
    func renewalAtStart() throws {
        try self.withRenewableFiles { files in
            _ = try files.load(now: Date() + 400 * 86_400)
            try FileManager.default.removeItem(atPath: files.authorityKey)
            let error = #expect(throws: IdentityError.self) { try files.load(now: Date() + 800 * 86_400) }
            #expect(error?.message.contains("check the clock") == true)
        }
    }

    @Test("a peer whose connection began before its authority was removed is rejected")
    func removedAuthority() throws {
        try self.withRenewableFiles { files in
            let identity = try files.load()
            let old = try #require(try NIOSSLCertificate.fromPEMFile(files.certificate).first)
            try identity.certificates.trust(ClusterAuthority(clusterID: identity.clusterID).pem, now: Date())
            try identity.certificates.useNextAuthority(now: Date())
            _ = try identity.peerID(of: old)
            try identity.certificates.removeOtherAuthorities(now: Date())
            #expect(throws: IdentityError.self) { try identity.peerID(of: old) }
        }
    }

    @Test("the current certificates stay in use if a file becomes invalid")
    func invalidFile() throws {
        try self.withRenewableFiles { files in
            let identity = try files.load()
            let tls = identity.serverTLS
            try writePrivate("garbage", to: files.certificate)
            #expect(throws: IdentityError.self) { try identity.certificates.refresh(now: Date()) }
            #expect(identity.serverTLS === tls)
        }
    }

    @Test("a replacement of the key and the certificate is completed after a crash between the two")
    func interruptedReplacement() throws {
        try self.withRenewableFiles { files in
            let oldKey = try String(contentsOfFile: files.privateKey, encoding: .utf8)
            try files.load().certificates.replaceKey(now: Date())
            try FileManager.default.createDirectory(
                atPath: "\(files.directory)/replacements",
                withIntermediateDirectories: false
            )
            try FileManager.default.moveItem(
                atPath: files.privateKey,
                toPath: "\(files.directory)/replacements/controller.key"
            )
            try writePrivate(oldKey, to: files.privateKey)
            _ = try files.load()
        }
    }

    @Test("an existing identity is not overwritten")
    func noOverwrite() throws {
        let bootstrap = try ClusterBootstrap(controllers: Self.controllers)
        let files = try self.written(bootstrap)
        defer { try? FileManager.default.removeItem(atPath: files.directory) }
        #expect {
            try files.write(
                bootstrap.controllers[0].cluster,
                authority: bootstrap.authority.certificate,
                controller: bootstrap.controllers[0].certificate
            )
        } throws: { ($0 as? IdentityError)?.code == .alreadyExists }
    }

    @Test("private files are readable by their owner only")
    func permissions() throws {
        let files = try self.written(ClusterBootstrap(controllers: Self.controllers))
        defer { try? FileManager.default.removeItem(atPath: files.directory) }
        let attributes = try FileManager.default.attributesOfItem(atPath: files.privateKey)
        #expect((attributes[.posixPermissions] as? Int) == 0o600)
    }

    @Test(
        "the error for a missing, invalid or large file contains its path",
        arguments: ["missing", "broken", "oversized"]
    )
    func badFile(kind: String) throws {
        let files = try self.written(ClusterBootstrap(controllers: Self.controllers))
        defer { try? FileManager.default.removeItem(atPath: files.directory) }
        switch kind {
        case "missing": try FileManager.default.removeItem(atPath: files.authority)
        case "broken": try writePrivate("{", to: files.description)
        default: try writePrivate(String(repeating: "x", count: 2 << 20), to: files.certificate)
        }
        do throws(IdentityError) {
            _ = try files.load()
            Issue.record("the identity loaded")
        } catch {
            #expect(error.code == ["missing": .missing, "broken": .malformed][kind] ?? .inaccessible)
            #expect(error.message.contains(files.directory))
        }
    }

    @Test("a cluster must have one, three or five controllers", arguments: [0, 2, 4, 6])
    func clusterSize(count: Int) {
        let controllers = (0..<count).map { ClusterController(id: UInt64($0 + 1), address: "h\($0):1") }
        #expect(throws: IdentityError.self) {
            try ClusterDescription(clusterID: "c", controllerID: 1, model: "m", controllers: controllers, accounts: [])
                .validate()
        }
    }

    @Test("a certificate is valid for less than 825 days, however old its authority is", arguments: [10.0, 500, 5_000])
    func backdating(age: Double) throws {
        let (now, day) = (Date(timeIntervalSince1970: 1_800_000_000), 86_400.0)
        let authority = try ClusterAuthority(clusterID: "c", now: now - age * day)
        let issued = try authority.issue(to: Self.controllers[0], now: now)
        let certificate = try NIOSSLCertificate(bytes: Array(issued.certificate.utf8), format: .pem)
        let days = Double(certificate.notValidAfter - certificate.notValidBefore) / day
        #expect(days.rounded() == 365 + min(age, 450))
    }
}
