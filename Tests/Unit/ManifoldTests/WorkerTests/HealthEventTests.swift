import FoundationEssentials
import HoldfastController
import HoldfastLeases
import Testing

@testable import HoldfastManifolds

@Suite struct HealthEventTests {
    @Test("warnings begin at their thresholds, and repeat hourly for the disk and daily for the certificate")
    func warnings() {
        var warnings = HealthWarnings(path: "/data")
        var health = Health()
        func events(at second: Double) -> [String] {
            warnings.events(for: health, date: Date(timeIntervalSince1970: second), now: .seconds(second)).map(\.name)
        }
        #expect(events(at: 0) == [])
        health.availableBytes = 512 << 20
        health.certificateExpiry = Date(timeIntervalSince1970: 30 * 86_400)
        #expect(events(at: 0) == [])
        health.availableBytes? -= 1
        #expect(events(at: 1) == ["disk-low", "certificate-due"])
        #expect(events(at: 3_600) == [])
        #expect(events(at: 3_601) == ["disk-low"])
        #expect(events(at: 86_401) == ["disk-low", "certificate-due"])
    }

    @Test(
        "an overload is reported with totals at its start, every minute and at its end, across a restart of the lease manager"
    )
    func overload() {
        var reports = OverloadReports()
        var statistics = LeaseStatistics()
        statistics[.claim, .shed] = 500
        let messages = (0..<200).compactMap { second in
            if second == 30 { statistics = LeaseStatistics() }
            if (10..<80).contains(second) { statistics[.claim, .shed] += 2 }
            if second == 40 { statistics[.extend, .shed] += 3 }
            return reports.event(for: statistics, now: .seconds(second)).map { "\(second): \($0.message)" }
        }
        #expect(
            messages == [
                "10: the cluster is overloaded: rejected 2 operations in 1 s (claim: 2)",
                "70: the cluster is overloaded: rejected 125 operations in 61 s (claim: 122, extend: 3)",
                "89: the overload has ended: rejected 143 operations in 70 s (claim: 140, extend: 3)",
            ]
        )
    }
}
