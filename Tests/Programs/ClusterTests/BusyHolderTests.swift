import Foundation
import HoldfastClient
import HoldfastTestSupport
import Testing

@testable import Harness

/// Tests a Swift program that occupies all of Swift's threads and SwiftNIO's shared event loops.
@Suite(.serialized, .timeLimit(.minutes(5))) struct BusyHolderTests {
    @Test(
        "guarantee 2: a busy program extends its lease, reconnects, and is cancelled when the lease is lost",
        arguments: ["lease", "session", "election", "leadership"]
    )
    func busy(kind: String) async throws {
        try await Shell.with { shell throws in
            // The program blocks its threads instead of computing, so that it does not slow down other tests.
            try shell.start("LEASE_PREFIX=db LOAD=blocking exec \(program("HoldfastBusyHolder").path) \(kind)")
            try await eventually("the work begins") { !shell.text("steps").isEmpty }
            let token = try await shell.client.check("db0", timeout: .seconds(60)).token
            #expect(try await shell.cluster.terminate(1) == 0)
            try shell.cluster.start(1)
            // Detect an extension by an increase of the lease's remaining time. After the controller's restart, the
            // program needs a new connection for that.
            var shortest = Duration.seconds(60)
            try await eventually("the lease is extended") {
                let status = try await shell.client.check("db0", timeout: .seconds(60))
                try #require(status.token == token)
                shortest = min(shortest, status.expiresIn ?? .zero)
                return status.expiresIn ?? .zero > shortest + .milliseconds(500)
            }
            _ = try await shell.client.revoke("db0", force: true, timeout: .seconds(60))
            try await eventually("the work has ended, and begins again with a new token") {
                shell.text("steps").split(separator: "\n").last?.contains(" \(token ?? 0) ") == false
            }
        }
    }
}
