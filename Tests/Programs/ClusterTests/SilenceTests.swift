import Foundation
import HoldfastClient
import HoldfastRPC
import HoldfastTestSupport
import HoldfastWire
import Testing

@testable import Harness

@Suite struct SilenceTests {
    @Test("reads write nothing, and show the remaining time without a new entry")
    func reads() async throws {
        try await TestCluster.withClient { client, cluster in
            let claim = ClaimRequest("db", holder: client.configuration.account, for: .seconds(600))
            _ = try await client.claim([claim])
            // Elections and the regular entries can add some entries meanwhile, but far fewer than there are reads.
            let before = try await client.list().cursor
            for _ in 0..<100 { _ = try await client.check([CheckRequest("db")]) }
            try await eventually {
                try #require(try await client.check([CheckRequest("db")])[0].expiresIn) < .seconds(598)
            }
            let after = try await client.list().cursor
            let indexes = [before, after].compactMap { UInt64(($0 ?? "").prefix { $0 != "." }) }
            try #require(indexes.count == 2)
            #expect(indexes[1] - indexes[0] < 50)
        }
    }
}
