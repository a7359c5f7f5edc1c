import FoundationEssentials
import HoldfastHolding
import HoldfastTestSupport
import Testing

@testable import HoldfastClient

@Suite("The client's configuration file")
struct ClientConfigurationTests {
    /// Writes `text` to a new file with these permissions, and reads it as a configuration.
    private func load(_ text: String, permissions: Int16 = 0o600) throws -> ClientConfiguration {
        try self.load(Data(text.utf8), permissions: permissions)
    }

    private func load(_ content: Data, permissions: Int16 = 0o600) throws -> ClientConfiguration {
        let path = FileManager.default.temporaryDirectory.appending(path: "holdfast \(UUID().uuidString).json").path
        _ = FileManager.default.createFile(atPath: path, contents: content)
        defer { try? FileManager.default.removeItem(atPath: path) }
        try FileManager.default.setAttributes([.posixPermissions: permissions], ofItemAtPath: path)
        return try ClientConfiguration.load(path: path)
    }

    private func text(_ changes: (inout ClientConfiguration) -> Void = { _ in }) throws -> String {
        var configuration = ClientConfiguration.test(["127.0.0.1:17070", "[::1]:17071"])
        changes(&configuration)
        return String(decoding: try JSONEncoder().encode(configuration), as: UTF8.self)
    }

    private func message(_ body: () throws -> ClientConfiguration) -> String? {
        do {
            _ = try body()
            return nil
        } catch {
            guard let error = error as? LeaseClientError, error.code == .configuration else { return "\(error)" }
            return error.message
        }
    }

    @Test("an interpolated string names a lease")
    func interpolatedName() {
        let lease: Lease = "relay-\(1)"
        #expect(lease == Lease("relay-1"))
    }

    @Test("a valid file is read, and unknown members are ignored")
    func good() throws {
        let text = try self.text().replacing("{\"", with: "{\"extra\":1,\"", maxReplacements: 1)
        let configuration = try self.load(text)
        #expect(configuration == .test(["127.0.0.1:17070", "[::1]:17071"]))
    }

    @Test(
        "a file that other users can access is rejected, and the error has the command that fixes it",
        arguments: [0o660, 0o604, 0o666]
    )
    func permissions(mode: Int) throws {
        let text = try self.text()
        #expect(self.message { try self.load(text, permissions: Int16(mode)) }?.contains("chmod 600 '/") == true)
    }

    @Test("a file and a configuration can have at most 100 addresses")
    func manyAddresses() throws {
        let addresses = (1...101).map { "127.0.0.1:\($0)" }
        #expect(try self.load(self.text { $0.controllers = addresses.dropLast() }).controllers.count == 100)
        let text = try self.text { $0.controllers = addresses }
        #expect(self.message { try self.load(text) }?.contains("list at most 100") == true)
        #expect(self.message { try LeaseClient(.test(addresses)).configuration }?.contains("list at most 100") == true)
    }

    @Test("the error for an invalid file names the invalid member")
    func wrong() throws {
        #expect(self.message { try self.load("not json") }?.contains("malformed JSON in line 1") == true)
        #expect(self.message { try self.load("{}") }?.contains("is missing") == true)
        #expect(
            self.message { try self.load(#"{"controllers": 1}"#) }?.contains("\"controllers\" has the wrong type")
                == true
        )
        let cases: [((inout ClientConfiguration) -> Void, String)] = [
            ({ $0.controllers = [] }, "\"controllers\" is empty"),
            ({ $0.controllers = ["host"] }, "\"host\" in \"controllers\" is not host:port"),
            ({ $0.caCertificate = "x" }, "\"ca-certificate\""),
            ({ $0.account = "admin" }, "\"account\""),
            ({ $0.token = "" }, "\"token\" is empty"),
        ]
        for (change, expected) in cases {
            let text = try self.text(change)
            #expect(self.message { try self.load(text) }?.contains(expected) == true)
        }
        #expect(
            self.message { try ClientConfiguration.load(path: "/nowhere/at/all.json") }?.contains("cannot be opened")
                == true
        )
        #expect(self.message { try ClientConfiguration.load(path: "/tmp") }?.contains("is not a file") == true)
    }

    /// A change of a sample. If the result must be refused, `error` is a part of the message.
    private struct Row: Decodable {
        let name, replace, with: String
        let encoding, error: String?
    }

    @Test("the Swift client accepts and refuses the same files as the Python client")
    func sharedTable() throws {
        let sample = try Project.text("Tests/Samples/1.0.0-rc.2/client.json")
        let table = try Data(contentsOf: Project.root.appending(path: "Clients/python/tests/client-files.json"))
        let token = try self.load(sample).token
        for row in try JSONDecoder().decode([Row].self, from: table) {
            let text = sample.replacing(row.replace, with: row.with)
            let encodings: [String?: String.Encoding] = ["utf-16-le": .utf16LittleEndian, "latin-1": .isoLatin1]
            let content = try #require(text.data(using: encodings[row.encoding] ?? .utf8))
            let message = self.message {
                let configuration = try self.load(content)
                _ = try configuration.makeTLSContext()
                #expect(configuration.token == token && configuration.trustsOnlyCluster, "\(row.name)")
                return configuration
            }
            let isExpected = row.error.map { message != nil && ($0.isEmpty || message?.contains($0) == true) }
            #expect(isExpected ?? (message == nil), "\(row.name): \(message ?? "accepted")")
        }
    }

    @Test("the description of a configuration does not contain the token")
    func secret() {
        #expect(!"\(ClientConfiguration.test(["a:1"], token: "hush"))".contains("hush"))
    }

    @Test("an operation id has 32 hexadecimal digits, and each one is different")
    func operationIDs() {
        let ids = Set((0..<1_000).map { _ in OperationID().text })
        #expect(ids.count == 1_000)
        #expect(ids.allSatisfy { OperationID($0) != nil })
        #expect(OperationID("abc") == nil)
        #expect(OperationID(String(repeating: "g", count: 32)) == nil)
        #expect(OperationID(String(repeating: "A", count: 32))?.text == String(repeating: "a", count: 32))
    }

    @Test("the safe time is 99 % of the granted time, less 250 ms")
    func safeTimeOfGrant() { #expect(safeTime(ofGranted: .seconds(10)) == .milliseconds(9_650)) }
}
