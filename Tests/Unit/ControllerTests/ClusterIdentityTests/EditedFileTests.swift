import Foundation
import HoldfastTestSupport
import NIOSSL
import Testing

@testable import HoldfastController

@Suite("Secrets and certificates that an editor has saved") struct EditedFileTests {
    private func withFile<Value>(_ text: String, _ body: (String) throws -> Value) throws -> Value {
        let file = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString)
        defer { try? FileManager.default.removeItem(at: file) }
        try Data(text.utf8).write(to: file)
        return try body(file.path)
    }

    @Test("a secret may have a byte order mark and CRLF")
    func secretFromWindows() throws {
        let secret = try ClusterSecret(administratorToken: "token")
        let text = try "\u{FEFF}" + secret.text().replacing("\n", with: "\r\n")
        #expect(try self.withFile(text) { try ClusterSecret(path: $0) }.authority == secret.authority)
    }

    @Test(
        "the error for a secret names its cause",
        arguments: [
            (#""accounts" :"#, #""accounts""#, "malformed JSON in line 2"),
            (#""ca-key""#, #""key""#, #""ca-key" is missing"#),
            (#""name""#, #""user""#, #""accounts.0.name" is missing"#),
            ("user-admin", "admin", #""accounts" has an invalid name"#),
            ("PRIVATE KEY", "KEY", "a PEM certificate and its key"),
        ]
    )
    func secretMistakes(old: String, new: String, cause: String) throws {
        let text = try ClusterSecret(administratorToken: "token").text().replacing(old, with: new)
        let error = try #require(throws: IdentityError.self) { try self.withFile(text) { try ClusterSecret(path: $0) } }
        #expect("\(error)".contains(cause))
    }

    @Test("a key and each certificate of a chain may have a byte order mark")
    func markedChain() throws {
        let chain = [TestCertificates.controller, TestCertificates.authority].map { "\u{FEFF}\($0)\n" }.joined()
        let pem = try self.withFile(chain) { certificate in
            try self.withFile("\u{FEFF}" + TestCertificates.controllerKey) { key in
                var settings = TLSSettings()
                (settings.certificate, settings.key) = (certificate, key)
                return try #require(try settings.read())
            }
        }
        let start = try Certificate(pem: TestCertificates.controller).notBefore
        #expect(try ExternalCertificate(pem, now: start).tls.certificateChain?.count == 2)
    }
}
