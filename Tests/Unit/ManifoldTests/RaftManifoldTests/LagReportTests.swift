import HoldfastUtilities
import Testing

@testable import HoldfastManifolds

@Suite struct LagReportTests {
    @Test("a controller is reported once when it is ten seconds behind, and once when it has caught up")
    func reports() {
        var reports = LagReports()
        var events: [[[UInt64]]] = []
        for (seconds, stored) in [(0, 5), (9, 5), (10, 5), (20, 5), (30, 30)] as [(UInt64, UInt64)] {
            let (behind, recovered) = reports.update(
                [2: stored, 3: 10 + seconds],
                commit: 10 + seconds,
                now: .zero + .seconds(seconds)
            )
            events.append([behind, recovered])
        }
        #expect(events == [[[], []], [[], []], [[2], []], [[], []], [[], [2]]])
    }
}
