import Foundation
import HoldfastClient
import HoldfastTestSupport
import Testing

@Suite struct OlderReleaseTests {
    /// A backup that release 0.6 has written. In the model `shop`, `web` holds the pinned lease `db`. The user `alice` can use that model.
    private static let backup = """
        aG9sZGZhc3QtYmFja3VwIDEgNzVhMzEwNTUtYTQyYi00MTA1LTkzOTAtMDdhMGVmYWIxN2M0IDE3OTg3NzQ2MTUKSEZMUwa2ENn3rc+d/5gD
        AQVsZWFzZSQxMTExMTExMS0yMjIyLTQzMzMtODQ0NC01NTU1NTU1NTU1NTUBAAJkYgN3ZWLZ963Pnf+YA4LImSkAAQACZGIBCnVzZXItYWRt
        aW4AAAAABA5Xgnn1TKe6vwEmU+UltKXLtwIJXpR3DoiaJuYV0MtYB0fMMuEx/3wBcnVyOyFgAttODa4/eACnFft1d62kbd57eNn3rc+d/5gD
        JzMVfhh/kOWLANNWXtVAfU6xwnDfAQEFbGVhc2UkMTExMTExMTEtMjIyMi00MzMzLTg0NDQtNTU1NTU1NTU1NTU1AmRiA3dlYtn3rc+d/5gD
        8drJ+qw0AwMKbW9kZWwtc2hvcDcyIDExMTExMTExLTIyMjItNDMzMy04NDQ0LTU1NTU1NTU1NTU1NSAxNzk4Nzc0NjE0MzU5MDAwBXJ1bGVz
        KDE4NDE5NDUyMDM5NzM5ODczMjggMTQwODM0NzI2OTc3NzE1NDMxNDYKdXNlci1hbGljZUd1c2VyIGZmZTA1NGZlN2FlMGNiNmRjNjVjM2Fm
        OWI2MWQ1MjA5ZjQzOTg1MWRiNDNkMGJhNTk5NzMzN2RmMTU0NjY4ZWIgMuispiG4aYI5
        """

    @Test("a backup of release 0.6 is restored with its leases, pins, models and accounts")
    func restore() async throws {
        let cluster = try TestCluster(start: false)
        let file = "\(cluster.directory)/backup"
        try #require(Data(base64Encoded: Self.backup, options: .ignoreUnknownCharacters)).write(to: URL(filePath: file))
        try await cluster.restore(file)
        var configuration = try ClientConfiguration.load(path: cluster.clientFile)
        configuration.account = "user-alice"
        configuration.token = String(repeating: "a", count: 64)
        configuration.model = "shop"
        try configuration.write(to: cluster.clientFile)
        let list = try await cluster.succeed("lease", "list", "--format", "json")
        #expect(list.contains(#""holder":"web""#) && list.contains(#""pinned":true"#), "\(list)")
    }

    @Test("a data directory of release 0.6 is refused unchanged", arguments: ["run", "check", "adopt"])
    func oldDirectory(command: String) async throws {
        let cluster = try TestCluster(start: false)
        let data = cluster.dataDirectory(1)
        let description = "\(data)/identity/cluster.json"
        try String(contentsOfFile: description, encoding: .utf8).replacing(#""version" : 2"#, with: #""version" : 1"#)
            .write(toFile: description, atomically: false, encoding: .utf8)
        let find = URL(filePath: "/usr/bin/find")
        let listFiles = [data, "-printf", "%p %s %T@\\n"]
        let before = try await run(find, listFiles).output
        let result = try await run(
            program("holdfastd"),
            [command, "--config", "\(cluster.directory)/1/holdfastd.json"]
        )
        #expect(result.status != 0 && result.errors.contains("backup with 0.6"), "\(result.errors)")
        #expect(command != "run" || result.status == 78, "systemd must not restart the controller")
        #expect(try await run(find, listFiles).output == before)
    }
}
