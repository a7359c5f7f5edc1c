import FoundationEssentials
import HoldfastJSON
import Testing

@testable import HoldfastClient

@Test("the delay before a hand-over doubles with each short tenure, and ends after a long one")
func handoverBackoff() throws {
    func delay(_ seconds: [ClosedRange<Int64>], of holder: String = "a", at now: Double) throws -> Duration {
        let tenures = try seconds.map {
            try Tenure([
                "holder": "a", "token": 1, "start-ms": .int($0.lowerBound * 1_000),
                "end-ms": .int($0.upperBound * 1_000),
            ])
        }
        return HandoverBackoff.delay(
            of: holder,
            after: tenures,
            timeToFail: .zero,
            now: Date(timeIntervalSince1970: now)
        )
    }
    #expect(try delay([0...1], of: "b", at: 1) == .zero)
    #expect(try delay([0...1], at: 6) == .seconds(10))
    #expect(try delay([0...1], at: -500) == .seconds(15))
    #expect(try delay([0...1, 20...139], at: 139) == .seconds(30))
    #expect(try delay([0...1, 20...140], at: 140) == .zero)
    #expect(try delay([0...1, 90_000...90_001], at: 90_001) == .seconds(15))
    #expect(try delay(Array(repeating: 0...1, count: 99), at: 1) == .seconds(3_600))
}
