import Foundation
import HoldfastClient
import Testing

@Suite(.timeLimit(.minutes(3))) final class LeaderWorkerTests {
    private let folder = NSTemporaryDirectory() + UUID().uuidString
    private var processes: [Process] = []

    deinit {
        for process in self.processes where process.isRunning { kill(process.processIdentifier, SIGKILL) }
        try? FileManager.default.removeItem(atPath: self.folder)
    }

    @Test("only one of two programs reports, and the other one takes over when it ends")
    func takeOver() async throws {
        try FileManager.default.createDirectory(atPath: self.folder, withIntermediateDirectories: true)
        let address = "127.0.0.1:\(try self.freePort())"
        let bootstrap = try self.start(
            "holdfastd bootstrap --directory \(self.folder) --controller 1=\(address),\(address.replacing("127.0.0.1", with: "127.0.0.2")) >/dev/null"
        )
        try await self.wait { !bootstrap.isRunning }
        try #require(bootstrap.terminationStatus == 0, "holdfastd must be on the PATH")
        try self.start("holdfastd run --config 1/holdfastd.json 2>log")
        let client = try LeaseClient(.load(path: "\(self.folder)/client.json"))
        let program = Bundle.main.bundleURL.appending(path: "LeaderWorker").path

        let first = try self.start("'\(program)' >first 2>&1")
        try await self.wait { self.hasReported("first") }
        try self.start("'\(program)' >second 2>&1")
        try await self.wait { try await client.check("reporter").candidates == 1 }
        #expect(!self.hasReported("second"))
        first.terminate()
        try await self.wait { self.hasReported("second") }
        #expect(try await client.history("reporter").first?.reason == .revoked)
    }

    @discardableResult
    private func start(_ command: String) throws -> Process {
        let script = "cd \(self.folder); HOLDFAST_CONFIG=client.json exec \(command)"
        let process = try Process.run(URL(filePath: "/bin/sh"), arguments: ["-c", script])
        self.processes.append(process)
        return process
    }

    private func hasReported(_ log: String) -> Bool {
        (try? String(contentsOfFile: "\(self.folder)/\(log)", encoding: .utf8))?.contains("reporting with token")
            == true
    }

    private func wait(until condition: () async throws -> Bool) async throws {
        while try await !condition() { try await Task.sleep(for: .milliseconds(20)) }
    }

    /// Returns a port that the kernel has chosen.
    private func freePort() throws -> UInt16 {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        defer { close(descriptor) }
        try #require(listen(descriptor, 0) == 0)
        var (address, length) = (sockaddr_in(), socklen_t(MemoryLayout<sockaddr_in>.size))
        withUnsafeMutablePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { _ = getsockname(descriptor, $0, &length) }
        }
        return UInt16(bigEndian: address.sin_port)
    }
}
