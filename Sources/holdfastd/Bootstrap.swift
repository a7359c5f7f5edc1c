import DependencyEngine
import EngineAgent
import FoundationEssentials
import HoldfastClient
package import HoldfastController
import HoldfastLeases
import HoldfastManifolds
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire

/// Creates the files of a new cluster: a directory for each controller, one for the certificate authority, and a client
/// configuration.
package struct Bootstrap: Sendable {
    package var directory: String
    package var controllers: [ClusterController]
    package var faultInjection: Bool
    /// All fencing tokens of the cluster will be larger than this one.
    package var tokensAbove: UInt64
    /// The backup with which the cluster starts. If it is `nil`, the cluster has no leases.
    package var backup: Backup?

    package init(
        directory: String,
        controllers: [ClusterController],
        faultInjection: Bool = false,
        tokensAbove: UInt64 = 0
    ) {
        self.directory = directory
        self.controllers = controllers
        self.faultInjection = faultInjection
        self.tokensAbove = tokensAbove
    }

    /// The options with which a cluster was created. They are stored in their own file, because the directories of the
    /// controllers may since have been moved to other hosts.
    private struct Record: Codable {
        var controllers: [ClusterController]
        var faultInjection: Bool
        var tokensAbove: UInt64
    }

    /// Returns whether an earlier call of `write` has created this cluster. Throws if that call had other options.
    package func isWritten() throws -> Bool {
        guard self.backup == nil, FileManager.default.fileExists(atPath: self.clientFile), let old = self.readRecord()
        else {
            return false
        }
        func options(_ controllers: [ClusterController]) -> String {
            controllers.sorted { $0.id < $1.id }.map {
                "--controller \($0.id)=\($0.address)\($0.peerAddress.map { ",\($0)" } ?? "")"
            }.joined(separator: " ")
        }
        let difference: String
        if options(old.controllers) != options(self.controllers) {
            difference =
                "with \(options(old.controllers)): repeat these options, and change its controllers with 'holdfast cluster'"
        } else if old.faultInjection != self.faultInjection {
            difference =
                "\(old.faultInjection ? "with" : "without") --fault-injection: to change that, edit each holdfastd.json"
        } else if old.tokensAbove < self.tokensAbove {
            difference = "with --tokens-above \(old.tokensAbove): for larger tokens, restore a backup with this option"
        } else {
            return true
        }
        throw ConfigurationError("\(self.directory) already contains a cluster that was created \(difference)")
    }

    private func readRecord() -> Record? {
        if let data = FileManager.default.contents(atPath: self.recordFile) {
            return try? JSONDecoder().decode(Record.self, from: data)
        }
        // The file that records the cluster's options is missing. Read the addresses from the client configuration
        // instead, and assume the defaults for all other options.
        guard let addresses = try? ClientConfiguration.load(path: self.clientFile).controllers else { return nil }
        return Record(
            controllers: zip(1..., addresses).map { ClusterController(id: $0, addresses: $1[...]) },
            faultInjection: false,
            tokensAbove: 0
        )
    }

    /// Writes `ID/holdfastd.json` and `ID/data/` for each controller, where `ID` is the controller's id. Also writes
    /// `authority/`, `bootstrap.json` and `client.json`. Throws if the directory already contains a cluster.
    package func write() throws {
        guard !FileManager.default.fileExists(atPath: self.clientFile) else {
            throw ConfigurationError(
                "\(self.directory) already contains a cluster: choose another directory, or "
                    + "remove it with all its leases"
            )
        }
        let (cluster, lastToken) = try self.writeControllers(secret: nil)
        try self.makeDirectory(self.authorityDirectory)
        try writePrivate(cluster.authority.certificate, to: "\(self.authorityDirectory)/ca.pem")
        try writePrivate(cluster.authority.privateKey, to: "\(self.authorityDirectory)/ca.key")
        let record = Record(
            controllers: self.controllers,
            faultInjection: self.faultInjection,
            tokensAbove: lastToken.rawValue
        )
        try writePrivate(String(decoding: JSONEncoder().encode(record), as: UTF8.self), to: self.recordFile)
        // Write the client configuration last, because its existence means that the cluster is complete.
        let client = ClientConfiguration(
            controllers: self.controllers.map(\.address),
            caCertificate: cluster.authority.certificate,
            account: ClusterBootstrap.administrator,
            token: cluster.administratorToken,
            model: cluster.model
        )
        try writePrivate(client.fileText(), to: self.clientFile)
    }

    /// Writes only the directories of the controllers.
    @discardableResult
    func writeControllers(secret: ClusterSecret?) throws -> (cluster: ClusterBootstrap, lastToken: FencingToken) {
        let now = Self.microsecondsSince1970
        let backup = self.backup
        var state = LeaseState(Founding(date: now, tokensAbove: self.tokensAbove, salt: .random(in: .min ... .max)))
        var secret = secret
        if let backup {
            if let reason: String = secret?.objection(toRestoring: backup.header, now: Date()) {
                throw ConfigurationError(reason)
            }
            state = try backup.restored(tokensAbove: self.tokensAbove, now: now, keepsAdministrator: secret != nil)
            secret?.mergeAdministrators(into: &state)
            // The old cluster can have reached higher versions after this backup. Later changes must count as newer.
            state.updateRestoredAccounts([:], version: max(state.accounts.version, now))
        }
        let snapshot = state.encodedSnapshot()
        let cluster = try ClusterBootstrap(controllers: self.controllers, model: backup?.header.model, secret: secret)
        for (description, certificate) in cluster.controllers {
            try self.writeController(description, certificate, cluster.authority, snapshot)
        }
        return (cluster, state.lastToken)
    }

    /// Writes `secret.json` and `client.json`, for controllers that start without data, and wait for
    /// `holdfastd create`. Returns false if these files already exist.
    package func writeSecret() throws -> Bool {
        try ClusterDescription.validate(self.controllers)
        let (file, addresses) = ("\(self.directory)/secret.json", self.controllers.map(\.address))
        guard !FileManager.default.fileExists(atPath: self.clientFile) else {
            guard (try? ClusterSecret(path: file)) != nil,
                (try? ClientConfiguration.load(path: self.clientFile))?.controllers == addresses
            else {
                throw ConfigurationError("\(self.directory) already contains another cluster: choose another directory")
            }
            return false
        }
        guard !FileManager.default.fileExists(atPath: file) else {
            throw ConfigurationError(
                "\(file) already exists: choose another directory, or delete it if no cluster uses it"
            )
        }
        let token = Account.randomToken()
        let secret = try ClusterSecret(administratorToken: token, founders: addresses)
        let client = ClientConfiguration(
            controllers: addresses,
            caCertificate: secret.authority.certificate,
            account: ClusterBootstrap.administrator,
            token: token,
            model: ""
        )
        try self.makeDirectory(self.directory)
        try writePrivate(secret.text(), to: file)
        try writePrivate(client.fileText(), to: self.clientFile)
        return true
    }

    /// The path of the client configuration. Clients find it if the environment variable `HOLDFAST_CONFIG` contains
    /// this path.
    package var clientFile: String { "\(self.directory)/client.json" }

    private var recordFile: String { "\(self.directory)/bootstrap.json" }
    private var authorityDirectory: String { "\(self.directory)/authority" }

    private func writeController(
        _ description: ClusterDescription,
        _ certificate: CertificateAndKey,
        _ authority: CertificateAndKey,
        _ snapshot: [UInt8]
    ) throws {
        let controller = "\(self.directory)/\(description.controllerID)"
        try self.makeDirectory("\(controller)/data")
        let files = IdentityFiles(directory: "\(controller)/data/identity")
        try files.write(description, authority: authority.certificate, controller: certificate)
        try writePrivate(authority.privateKey, to: files.authorityKey)
        try RaftLogFile.create(
            in: DataDirectory(path: "\(controller)/data"),
            cluster: description,
            snapshot: snapshot
        )
        let own = self.controllers.first { $0.id == description.controllerID }
        try writePrivate(
            own?.configuration(faultInjection: self.faultInjection) ?? "",
            to: "\(controller)/holdfastd.json"
        )
    }

    private static var microsecondsSince1970: UInt64 { UInt64(max(Date().timeIntervalSince1970, 0) * 1_000_000) }

    private func makeDirectory(_ path: String) throws {
        do {
            try FileManager.default.createDirectory(
                atPath: path,
                withIntermediateDirectories: true,
                attributes: [.posixPermissions: 0o700]
            )
        } catch {
            throw ConfigurationError("cannot create \(path): choose a directory with write permission")
        }
    }
}
