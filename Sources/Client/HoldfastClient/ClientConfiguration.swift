import FoundationEssentials
package import NIOSSL
import Utilities

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#elseif canImport(Darwin)
    import Darwin
#endif

/// The controllers and the account that a client uses. Usually, the configuration is stored as a JSON file, and the
/// environment variable `HOLDFAST_CONFIG` contains the path of this file.
public struct ClientConfiguration: Codable, Sendable, Hashable {
    /// The addresses of the controllers as `host:port`. The client tries them in random order, and uses the first one
    /// that answers.
    public var controllers: [String]
    /// The certificate of the cluster's certificate authority (CA), in PEM format.
    public var caCertificate: String
    /// The name of the account, such as `user-admin`.
    public var account: String
    /// The secret token of the account.
    public var token: String
    /// The UUID of the model whose leases the client uses by default. If this is empty, the client uses the cluster's
    /// only model.
    public var model: String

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

    /// Reads and checks a configuration file. Throws if users other than the file's owner have access to it, because it
    /// contains a secret.
    ///
    /// - Throws: `LeaseClientError` with the code `configuration`.
    public static func load(path: String) throws(LeaseClientError) -> ClientConfiguration {
        let data = try Self.read(path)
        let configuration: ClientConfiguration
        do {
            configuration = try JSONDecoder().decode(ClientConfiguration.self, from: data)
        } catch {
            let problem = (error as? DecodingError).map(Self.describe) ?? "\(error)"
            throw LeaseClientError(
                .configuration,
                "\(path) is not a valid client configuration: \(problem)",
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

    /// Replaces the file at `path` with this configuration. Only the file's owner can read it.
    package func write(to path: String) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        let mask = umask(0o077)
        defer { umask(mask) }
        try (encoder.encode(self) + [10]).write(to: URL(filePath: path), options: .atomic)
        chmod(path, 0o600)
    }

    /// Reads and checks the file that the environment variable `HOLDFAST_CONFIG` names.
    ///
    /// - Throws: `LeaseClientError` with the code `configuration`.
    public static func loadFromEnvironment() throws(LeaseClientError) -> ClientConfiguration {
        guard let path = ProcessInfo.processInfo.environment["HOLDFAST_CONFIG"], !path.isEmpty else {
            throw LeaseClientError(
                .configuration,
                "HOLDFAST_CONFIG is not set: set it to the path of the cluster's client configuration file"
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
        for address in self.controllers {
            let port = (try? HostAndPort(address))?.port ?? 0
            try require(port > 0, "\"\(address)\" in \"controllers\" is not host:port")
        }
        try require(
            self.caCertificate.contains("-----BEGIN CERTIFICATE-----"),
            "\"ca-certificate\" is not a PEM certificate"
        )
        try require(self.account.contains("-"), "\"account\" must be a tag such as user-admin")
        try require(!self.token.isEmpty, "\"token\" is empty")
    }

    private static func read(_ path: String) throws(LeaseClientError) -> Data {
        func failure(_ problem: String) -> LeaseClientError { LeaseClientError(.configuration, "\(path) \(problem)") }
        var status = stat()
        guard stat(path, &status) == 0 else { throw failure("cannot be opened: \(String(cString: strerror(errno)))") }
        guard status.st_mode & S_IFMT == S_IFREG, status.st_size <= 1 << 20 else {
            throw failure("is not a file of at most 1 MiB")
        }
        guard status.st_mode & 0o077 == 0 else {
            throw failure("is accessible to other users than its owner: run chmod 600 \(path)")
        }
        do { return try Data(contentsOf: URL(filePath: path)) } catch { throw failure("cannot be read: \(error)") }
    }

    private static func describe(_ error: DecodingError) -> String {
        switch error {
        case .keyNotFound(let key, _): "\"\(key.stringValue)\" is missing"
        case .typeMismatch(_, let context), .valueNotFound(_, let context):
            "\"\(context.codingPath.map(\.stringValue).joined(separator: "."))\" has the wrong type"
        default: "it is not JSON"
        }
    }
}

extension ClientConfiguration: CustomStringConvertible {
    /// The account, the controllers and the model, but not the secret.
    public var description: String {
        "\(self.account) at \(self.controllers.joined(separator: ", ")), model \(self.model)"
    }
}

extension ClientConfiguration {
    /// The URL path of the API for the leases of `model`. It is the same on every controller.
    package var apiPath: String { self.model.isEmpty ? "/api" : "/model/\(self.model)/api" }

    /// Puts the account's name in front of `Contender.defaultHolder`. Returns all other names unchanged.
    package func resolving(holder: String) -> String {
        holder == Contender.defaultHolder ? "\(self.account.trimmingPrefix("user-"))/\(holder)" : holder
    }

    /// Creates TLS settings that accept only certificates that the cluster's CA has issued.
    package func makeTLSContext() throws(LeaseClientError) -> NIOSSLContext {
        do {
            var tls = TLSConfiguration.makeClientConfiguration()
            tls.minimumTLSVersion = .tlsv12
            tls.trustRoots = .certificates(try NIOSSLCertificate.fromPEMBytes(Array(self.caCertificate.utf8)))
            return try NIOSSLContext(configuration: tls)
        } catch {
            throw LeaseClientError(.configuration, "\"ca-certificate\" is not a PEM certificate", cause: error)
        }
    }
}
