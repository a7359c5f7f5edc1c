import DependencyEngine
import FoundationEssentials
import HoldfastUtilities
import Testing

@testable import EngineAgent

@Suite struct SettingsTests {
    struct Settings: AgentSettings {
        struct HTTP: AgentSettings {
            var host = "localhost"
            var port: UInt16 = 80
        }
        struct Database: AgentSettings { var password = Secret.required }
        enum Store: Codable, Equatable {
            case memory
            case disk(path: String)
        }

        var http = HTTP(port: 81)
        var mirrors: [HTTP] = []
        var tenants: [String: HTTP] = [:]
        var spare: HTTP?
        var spareCount = 0
        var replicas = [HTTP()]
        var database: Database?
        var limits = ["demo": 1]
        var names: [String] = []
        var note: String?
        var site = URL(string: "https://example.org")
        var store = Store.memory
        var retryInterval = Duration.seconds(60)
        var workers = 1

        func validate() throws { if self.workers < 1 { throw ConfigurationError("\"workers\" must be at least 1") } }
    }

    private func load(
        _ text: String,
        agent: String = "my-shop",
        variables: [String: String] = [:],
        credentials: [String: String] = [:]
    ) throws -> LoadedSettings<Settings> {
        let directory = FileManager.default.temporaryDirectory.appending(path: "\(UUID())")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: false)
        defer { try? FileManager.default.removeItem(at: directory) }
        for (name, text) in Array(credentials) + [("settings.json", text)] {
            try Data(text.utf8).write(to: directory.appending(path: name))
        }
        let environment = variables.merging(["CREDENTIALS_DIRECTORY": directory.path]) { $1 }
        return try LoadedSettings(agent: agent, path: "\(directory.path)/settings.json", environment: environment)
    }

    @Test("keys that the file leaves out keep their defaults, at any depth")
    func defaults() throws {
        #expect(
            try self.load(#"{"http": {"host": "h"}, "log-level": "debug"}"#).value
                == Settings(http: .init(host: "h", port: 81))
        )
        #expect(try self.load(#"{"limits": {"shop": 2}}"#).value.limits == ["shop": 2])
        let settings = try self.load(#"{"mirrors": [{"port": 8}], "tenants": {"a": {}}, "spare": {}, "site": null}"#)
            .value
        #expect(settings == Settings(mirrors: [.init(port: 8)], tenants: ["a": .init()], spare: .init(), site: nil))
    }

    @Test("durations, URLs and enumerations with values can be set")
    func types() throws {
        let settings = try self.load(
            #"{"retryInterval": "1m30s", "site": "http://h", "store": {"disk": {"path": "/"}}}"#
        ).value
        #expect(
            settings == Settings(site: URL(string: "http://h"), store: .disk(path: "/"), retryInterval: .seconds(90))
        )
    }

    @Test("a variable overrides a credential, which overrides the file", arguments: 0..<8)
    func precedence(sources: Int) throws {
        let loaded = try self.load(
            sources & 1 == 0 ? "{}" : #"{"http": {"port": 1}}"#,
            variables: sources & 4 == 0 ? [:] : ["MY_SHOP_HTTP_PORT": "3"],
            credentials: sources & 2 == 0 ? [:] : ["http-port": "2\n"]
        )
        let rank = Int.bitWidth - sources.leadingZeroBitCount
        let rows = ["81 default", "1 file", "<secret> credential http-port", "3 variable MY_SHOP_HTTP_PORT"]
        #expect(loaded.value.http.port == [81, 1, 2, 3][rank])
        #expect(loaded.table.contains { "\($0.key) \($0.value) \($0.source)" == "http.port \(rows[rank])" })
    }

    @Test("variables reach lists, dictionaries and optional sections, and unknown ones are reported")
    func variables() throws {
        let loaded = try self.load(
            #"{"mirrors": [{}]}"#,
            variables: [
                "MY_SHOP_MIRRORS_0_PORT": "1", "MY_SHOP_TENANTS": #"{"a": {}}"#, "MY_SHOP_SPARE_PORT": "2",
                "MY_SHOP_NAMES": "7, b",
                "MY_SHOP_NOTE": "true", "MY_SHOP_RETRY_INTERVAL": "5s", "MY_SHOP_LIMITS_DEMO": "3",
                "MY_SHOP_WORKER": "2",
                "KUBERNETES_SERVICE_HOST": "h", "MY_SHOP_SERVICE_HOST": "h", "MY_SHOP_PORT": "tcp://h:1",
            ]
        )
        let expected = Settings(
            mirrors: [.init(port: 1)],
            tenants: ["a": .init()],
            spare: .init(port: 2),
            limits: ["demo": 3],
            names: ["7", "b"],
            note: "true",
            retryInterval: .seconds(5)
        )
        #expect(loaded.value == expected)
        let other = try self.load("{}", variables: ["MY_SHOP_SPARE_COUNT": "1", "MY_SHOP_REPLICAS_0_PORT": "2"])
        #expect(other.value == Settings(spareCount: 1, replicas: [.init(port: 2)]))
        #expect(loaded.warnings.map { $0.contains("MY_SHOP_WORKER ") } == [true])
        #expect(try self.load("{}", agent: "holdfast", variables: ["HOLDFAST_NOTE": "a"]).value.note == nil)
    }

    @Test("a secret appears in no description, and its variable is removed")
    func secret() throws {
        let loaded = try self.load("{}", variables: ["MY_SHOP_DATABASE_PASSWORD": "o'pen sesame"])
        #expect(loaded.value.database?.password.value == "o'pen sesame")
        var shown =
            "\(loaded.value) \(loaded.table)"
            + KnownSecrets.hide(in: "postgres://shop:o%27pen%20sesame@db \(["o'pen sesame"]) o'pen sesame")
        dump(loaded.value, to: &shown)
        #expect(!shown.contains("sesame") && loaded.secretVariables == ["MY_SHOP_DATABASE_PASSWORD"])
    }

    @Test("a secret that is too short to hide causes a warning", arguments: [("12345", true), ("1234-6", false)])
    func shortSecret(password: String, isShort: Bool) throws {
        let warnings = try self.load("{}", variables: ["MY_SHOP_DATABASE_PASSWORD": password]).warnings
        #expect(warnings.map { $0.hasPrefix(#""database.password" is too short"#) } == (isShort ? [true] : []))
    }

    @Test("a secret is hidden even if it was never decoded, like a setting's default")
    func defaultSecret() {
        let secret = Secret("a-default-password")
        #expect(KnownSecrets.hide(in: "using \(secret.value)") == "using <secret>")
    }

    @Test(
        "an error names the file, the key and the remedy",
        arguments: [
            (
                #"{"http": {"prot": 8}}"#,
                #"unknown setting "http.prot": remove it, or use a name such as http.port"#
            ),
            (#"{"databse": {}}"#, #"unknown setting "databse": remove it, or use a name such as database"#),
            (#"{"store": {"memory": {"size": 1}}}"#, #"unknown setting "store.memory.size""#),
            (#"{"http": {"port": "8"}}"#, #""http.port" must be a whole number"#),
            (#"{"mirrors": [{"port": 70000}]}"#, #""mirrors.0.port" must be a whole number from 0 to 65535"#),
            (
                #"{"database": {}}"#,
                #""database.password" is missing: add it, or set the variable MY_SHOP_DATABASE_PASSWORD"#
            ),
            (#"{"database": {"password": ""}}"#, #""database.password" must not be empty"#),
            (#"{"retryInterval": [30, 0]}"#, #""retryInterval" must be a duration"#),
            (#"{"mirrors": 1}"#, #""mirrors" must be a list"#),
            (#"{"workers": 0}"#, #""workers" must be at least 1"#),
            (#"{"log-level": "loud"}"#, #""log-level" must be one of"#),
            ("{\n\n,}", "malformed JSON in line 3"),
            ("\u{FEFF}{\r\n\"workers\": 1,}", "malformed JSON in line 2: found '}', expected a key; remove the comma"),
        ]
    )
    func invalid(text: String, message: String) throws {
        let error = try #require(throws: ConfigurationError.self) { try self.load(text) }
        #expect(error.description.contains(".json: \(message)"))
    }

    @Test("a byte order mark does no harm in the file or in a credential")
    func byteOrderMark() throws {
        let settings = try self.load("\u{FEFF}{\"spareCount\": 2}", credentials: ["note": "\u{FEFF}text\r\n"]).value
        #expect(settings.spareCount == 2 && settings.note == "text")
    }

    @Test("a file and a credential may have 1 MiB")
    func size() throws {
        let largest = "{}" + String(repeating: " ", count: 1 << 20 - 2)
        #expect(try self.load(largest, credentials: ["note": largest]).value == Settings(note: largest))
        #expect(throws: ConfigurationError.self) { try self.load(largest + " ") }
        #expect(throws: ConfigurationError.self) { try self.load("{}", credentials: ["note": largest + " "]) }
    }

    @Test("secrets are hidden at both ends of a text, and where they overlap")
    func overlappingSecrets() {
        KnownSecrets.add("zebra-quartz\nquartz-jumps")
        #expect(
            KnownSecrets.hide(in: "zebra-quartz-jumps, zebra-qu, é quartz-jumps") == "<secret>, zebra-qu, é <secret>"
        )
    }
}
