import FoundationEssentials
import Glibc
import HoldfastUtilities
import HoldfastWire
package import NIOSSL

/// The controllers and the account that a client uses. Usually, the configuration is stored as a JSON file, and the
/// environment variable `HOLDFAST_CONFIG` contains the path of this file.
public struct ClientConfiguration: Codable, Sendable, Hashable {
    /// The addresses of the controllers as `host:port`. The client tries them in random order, and uses the first one
    /// that answers. There can be at most 100.
    public var controllers: [String]
    /// The trusted certificate authorities (CA) in PEM format, or `system` for those of the operating system.
    public var caCertificate: String
    /// The name of the account, such as `user-admin`.
    public var account: String
    /// The secret token of the account.
    public var token: String
    /// The name or UUID of the model whose leases the client uses by default. If this is empty, the client uses the
    /// account's default model.
    public var model: String

    private static let mostControllers = 100

    enum CodingKeys: String, CodingKey {
        case controllers
        case caCertificate = "ca-certificate"
        case account, token, model
    }

    /// Creates a configuration without checking it. `LeaseClient.init` checks it.
    public init(controllers: [String], caCertificate: String, account: String, token: String, model: String) {
        self.controllers = controllers
        self.caCertificate = caCertificate
        self.account = account
        self.token = token
        self.model = model
    }

    /// Reads and checks a configuration file. It contains a secret, so only its owner and its group may read it, unless
    /// it is mounted read-only.
    ///
    /// - Throws: `LeaseClientError` with the code `configuration`.
    public static func load(path: String) throws(LeaseClientError) -> ClientConfiguration {
        let data = try Self.read(path)
        let configuration: ClientConfiguration
        do {
            configuration = try JSONFile(data).decoded(as: ClientConfiguration.self)
        } catch {
            throw LeaseClientError(
                .configuration,
                "\(path) is not a valid client configuration: \(error)",
                cause: error
            )
        }
        do {
            try configuration.validate()
        } catch {
            throw LeaseClientError(.configuration, "\(path): \(error.message)", cause: error)
        }
        return configuration
    }

    /// Writes this configuration to `path`. A new file is readable only by its owner.
    package func write(to path: String) throws {
        try rewriteText(Array(self.fileText().utf8), at: path, newMode: 0o600)
    }

    /// Returns the configuration as JSON that is easy to edit.
    package func fileText() throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        return String(decoding: try encoder.encode(self), as: UTF8.self) + "\n"
    }

    /// The file that `loadFromEnvironment` reads.
    package static var defaultPath: String? {
        if let path = getenv("HOLDFAST_CONFIG"), path.pointee != 0 { return String(cString: path) }
        return [getenv("HOME").map { "\(String(cString: $0))/.config" }, "/etc", "/var/lib"]
            .compactMap { $0.map { "\($0)/holdfast/client.json" } }.first { access($0, F_OK) == 0 }
    }

    /// Reads and checks the file that the environment variable `HOLDFAST_CONFIG` names.
    ///
    /// Without the variable, uses the first `client.json` in `~/.config/holdfast`, `/etc/holdfast` and
    /// `/var/lib/holdfast`.
    ///
    /// - Throws: `LeaseClientError` with the code `configuration`.
    public static func loadFromEnvironment() throws(LeaseClientError) -> ClientConfiguration {
        guard let path = Self.defaultPath else {
            throw LeaseClientError(
                .configuration,
                "there is no configuration: copy the file from 'holdfast account add --save' to /etc/holdfast/client.json or ~/.config/holdfast/client.json, or set HOLDFAST_CONFIG to its path. 'lease run', 'lease check' and 'lease watch' need no cluster with HOLDFAST_LEASE_STORE=kubernetes or HOLDFAST_LEASE_STORE=postgres://..."
            )
        }
        return try Self.load(path: path)
    }

    /// Checks that all values except `model` are present and have a valid form.
    ///
    /// - Throws: `LeaseClientError` with the code `configuration`.
    public func validate() throws(LeaseClientError) {
        func require(_ condition: Bool, _ message: String) throws(LeaseClientError) {
            guard condition else { throw LeaseClientError(.configuration, message) }
        }
        try require(!self.controllers.isEmpty, "\"controllers\" is empty: name at least one as host:port")
        try require(
            self.controllers.count <= Self.mostControllers,
            "\"controllers\" has \(self.controllers.count) addresses: list at most \(Self.mostControllers)"
        )
        for address in self.controllers {
            try require(Self.isAddress(address), "\"\(address)\" in \"controllers\" is not host:port")
        }
        try require(
            self.caCertificate == "system" || self.caCertificate.contains("-----BEGIN CERTIFICATE-----"),
            "\"ca-certificate\" is not a PEM certificate: give the text of the certificate, not the path of its file"
        )
        try require(
            self.account.contains("-"),
            "\"account\" must be a tag such as user-admin: put user- before the name"
        )
        try require(!self.token.isEmpty, "\"token\" is empty")
    }

    private static func read(_ path: String) throws(LeaseClientError) -> Data {
        func failure(_ problem: String) -> LeaseClientError { LeaseClientError(.configuration, "\(path) \(problem)") }
        var status = stat()
        guard stat(path, &status) == 0 else { throw failure("cannot be opened: \(String(cString: strerror(errno)))") }
        guard status.st_mode & S_IFMT == S_IFREG, status.st_size <= 1 << 20 else {
            throw failure("is not a file of at most 1 MiB")
        }
        // Reject a file that other users can access, unless it is on a read-only mount. Containers get their secrets as
        // read-only mounts, often with permissions that the user cannot change.
        var mount = statvfs()
        guard status.st_mode & 0o037 == 0 || statvfs(path, &mount) == 0 && UInt(mount.f_flag) & UInt(ST_RDONLY) != 0
        else {
            throw failure("is accessible to other users than its owner: run chmod 600 \(path.quotedForShell)")
        }
        guard faccessat(AT_FDCWD, path, R_OK, AT_EACCESS) == 0 else {
            throw failure(
                "cannot be read by this user: change its owner or group, or set HOLDFAST_CONFIG to your own file"
            )
        }
        do { return try Data(contentsOf: URL(filePath: path)) } catch { throw failure("cannot be read: \(error)") }
    }

    /// Whether the text is a host name or an IP address, followed by a port.
    private static func isAddress(_ text: String) -> Bool {
        guard let address = try? HostAndPort(text), address.port > 0 else { return false }
        let punctuation = text.hasPrefix("[") ? "._-:%" : "._-"
        return address.host.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || punctuation.contains($0)) }
            && text.hasPrefix("[") == address.host.contains(":") && !text.contains(":+")
    }
}

extension ClientConfiguration: CustomStringConvertible {
    /// The account, the controllers and the model. The account's token is omitted, so the text is safe to log.
    public var description: String {
        "\(self.account) at \(self.controllers.joined(separator: ", ")), model \(self.model)"
    }
}

extension ClientConfiguration {
    /// The URL path of the API for the leases of `model`. It is the same on every controller.
    package var apiPath: String { self.model.isEmpty ? "/api" : "/model/\(self.model)/api" }

    /// If `holder` is `Contender.defaultHolder`, returns it with the account's name as a prefix. Returns any other
    /// holder name unchanged.
    package func resolving(holder: String) -> String {
        holder == Contender.defaultHolder ? "\(self.account.trimmingPrefix("user-"))/\(holder)" : holder
    }

    private func authorities() throws -> [NIOSSLCertificate] {
        try NIOSSLCertificate.fromPEMBytes(Array(self.caCertificate.withoutByteOrderMarks.utf8))
    }

    /// Whether every trusted certificate authority was created by a Holdfast cluster. If so, the client does not
    /// require a controller's certificate to match the address to which the client has connected.
    package var trustsOnlyCluster: Bool {
        (try? self.authorities().allSatisfy { try $0.toDERBytes().contains("Holdfast cluster ".utf8) }) ?? false
    }

    /// Creates TLS settings that accept only certificates from the trusted authorities.
    package func makeTLSContext() throws(LeaseClientError) -> NIOSSLContext {
        do {
            guard self.caCertificate != "system" else { return try .client(roots: .default) }
            let authorities: [NIOSSLCertificate] = try self.authorities()
            // A cluster's own authority is always a root, so BoringSSL accepts it as it is.
            return try self.trustsOnlyCluster
                ? .client(roots: .certificates(authorities)) : .client(trusting: authorities)
        } catch {
            throw LeaseClientError(.configuration, "\"ca-certificate\" is not a PEM certificate", cause: error)
        }
    }
}

/// Overwrites a file with JSON or PEM text in place, so that an existing file keeps its owner, permissions and links.
package func rewriteText(_ text: [UInt8], at path: String, newMode: Int) throws {
    let file = open(path, O_WRONLY | O_CLOEXEC | (access(path, F_OK) == 0 ? 0 : O_CREAT | O_EXCL), mode_t(newMode))
    defer { close(file) }
    // First grow the file with spaces, then overwrite it, and then cut off the padding. If the disk is full, the first
    // step fails, and the old content is still valid.
    let size = max(Int(lseek(file, 0, SEEK_END)), 0)
    let spaces = [UInt8](repeating: UInt8(ascii: " "), count: abs(text.count - size))
    let padded = text.count < size ? text + spaces : text
    guard text.count <= size || write(file, spaces, spaces.count) == spaces.count,
        pwrite(file, padded, padded.count, 0) == padded.count,
        ftruncate(file, off_t(text.count)) == 0, fsync(file) == 0
    else { throw CocoaError(.fileWriteUnknown) }
}

extension LeaseClient {
    /// Reads the default configuration file every two seconds until the task is cancelled, and applies changes, such as
    /// new addresses or a new account token.
    package func followConfigurationFile(clock: some Clock<Duration>) async throws {
        while true {
            try await clock.sleep(for: .seconds(2))
            try? await self.update(.loadFromEnvironment())
        }
    }
}
