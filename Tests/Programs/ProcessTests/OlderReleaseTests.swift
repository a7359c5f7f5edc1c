import Foundation
import HoldfastTestSupport
import Testing

@testable import Harness

@Suite(.slow) struct OlderReleaseTests {
    @Test("a backup in an unknown format is refused with a remedy")
    func oldBackup() async throws {
        let cluster = try TestCluster(start: false)
        let (file, target) = ("\(cluster.directory)/backup", "\(cluster.directory)/restored")
        try Data("holdfast-backup 1 \(UUID().uuidString.lowercased()) 1\nHFLS\u{6}checksum".utf8).write(
            to: URL(filePath: file)
        )
        let result = try await run(
            program("holdfastd"),
            ["restore", file, "--yes", "--directory", target, "--controller", "1=localhost:17070"]
        )
        #expect(result.status != 0 && result.errors.contains("the release that wrote it"), "\(result.errors)")
        #expect(!FileManager.default.fileExists(atPath: "\(target)/1"))
    }

    @Test("a data directory in an unknown format is refused unchanged", arguments: ["run", "check", "adopt"])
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
        #expect(result.status != 0 && result.errors.contains("the release that wrote it"), "\(result.errors)")
        #expect(command != "run" || result.status == 78, "systemd must not restart the controller")
        #expect(try await run(find, listFiles).output == before)
    }
}
