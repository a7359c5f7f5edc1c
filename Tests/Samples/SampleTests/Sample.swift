import Foundation
import HoldfastController
import HoldfastTestSupport
import Testing

/// A temporary copy of the samples of one release; see `Tests/Samples/README.md`.
final class Sample {
    private static let folder = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent().path

    /// The releases that have samples. A release is listed here, so that the tests notice if its folder is missing.
    static let releases = ["1.0.0-rc.2", "snapshot-9", "1.0.0-rc.3", "snapshot-10", "1.0.0-rc.4"]

    private let release: String
    private let directory = NSTemporaryDirectory() + "holdfast-\(UUID())"

    init(_ release: String) async throws {
        self.release = release
        try FileManager.default.copyItem(atPath: "\(Self.folder)/\(release)", toPath: self.directory)
        // Git does not store the modes of files.
        try await runSuccessfully(["chmod", "-R", "u+w,go=", self.directory])
    }

    deinit { try? FileManager.default.removeItem(atPath: self.directory) }

    func path(_ file: String) -> String { "\(self.directory)/\(file)" }
    func text(_ file: String) throws -> String { try String(contentsOfFile: self.path(file), encoding: .utf8) }

    /// Runs one of our programs, and throws unless it succeeds.
    func run(_ name: String, _ arguments: String...) async throws {
        try await runSuccessfully([program(name).path] + arguments)
    }

    /// Starts one of our programs in the copy, with its output in the file `log`.
    func start(_ name: String, _ arguments: String...) throws -> Process {
        try Data().write(to: URL(filePath: self.path("log")))
        let log = try FileHandle(forWritingTo: URL(filePath: self.path("log")))
        let process = Process()
        process.executableURL = program(name)
        process.arguments = arguments
        process.currentDirectoryURL = URL(filePath: self.directory)
        process.environment = ["PATH": "/usr/bin:/bin"]
        process.standardInput = FileHandle.nullDevice
        process.standardOutput = log
        process.standardError = log
        try process.run()
        return process
    }

    /// Compares `lines` with the file `expected/NAME.txt` of the release.
    func expect(_ lines: [String], equal name: String, sourceLocation: SourceLocation = #_sourceLocation) throws {
        let file = "expected/\(name).txt"
        let expected = ((try? self.text(file)) ?? "").split(separator: "\n").map(String.init)
        guard lines != expected else { return }
        let actual = NSTemporaryDirectory() + "holdfast-\(self.release)-\(name).txt"
        try (lines.joined(separator: "\n") + "\n").write(toFile: actual, atomically: true, encoding: .utf8)
        let changes = lines.difference(from: expected)
        let examples = (changes.removals.suffix(3) + changes.insertions.prefix(3)).map { change in
            switch change {
            case .remove(_, let line, _): "expected: \(line)"
            case .insert(_, let line, _): "but read: \(line)"
            }
        }
        Issue.record(
            "\(actual) differs from \(self.release)/\(file):\n\(examples.joined(separator: "\n"))",
            sourceLocation: sourceLocation
        )
    }

    // MARK: Fresh keys

    /// Gives the data directory new keys, and certificates that are valid today. Returns the authority's certificate.
    @discardableResult
    func renewIdentity() throws -> String {
        let files = IdentityFiles(directory: self.path("data/identity"))
        let cluster = try files.readDescription()
        let authority = try ClusterAuthority(clusterID: cluster.clusterID)
        let own = try authority.issue(to: #require(cluster.controllers.first { $0.id == cluster.controllerID }))
        // The names are part of the stored format, so they do not come from `files`.
        try writePrivate(authority.pem.certificate, to: self.path("data/identity/ca.pem"))
        try writePrivate(authority.pem.privateKey, to: self.path("data/identity/ca.key"))
        try writePrivate(own.certificate, to: self.path("data/identity/controller.pem"))
        try writePrivate(own.privateKey, to: self.path("data/identity/controller.key"))
        return authority.pem.certificate
    }

    /// Puts a new authority into a secret, and returns that authority.
    func renewSecret(_ file: String) throws -> CertificateAndKey {
        let authority = try ClusterAuthority(clusterID: "fresh").pem
        var secret = try #require(try JSONSerialization.jsonObject(with: Data(self.text(file).utf8)) as? [String: Any])
        for (key, value) in ["ca-certificate": authority.certificate, "ca-key": authority.privateKey] {
            try #require(secret.updateValue(value, forKey: key) != nil)
        }
        try JSONSerialization.data(withJSONObject: secret).write(to: URL(filePath: self.path(file)))
        return authority
    }
}
