import NIOCore
import Testing

@testable import leaseclaimer

@Suite("Juju's load")
struct JujuTests {

    @Test("a unit extends its claim, waits after a denial, and then claims again")
    func life() {
        var unit = JujuLeadership()
        #expect(unit.handle(.ready)?.step == .claim)
        let granted = unit.handle(.granted)
        #expect(granted?.step == .pause && granted?.event == .claimed)
        #expect(unit.handle(.ready)?.step == .claim)
        #expect(unit.handle(.granted)?.event == .extended)
        #expect(unit.handle(.ready)?.step == .claim)
        let lost = unit.handle(.denied)
        #expect(lost?.step == .block && lost?.event == .lost)
        let released = unit.handle(.released)
        #expect(released?.step == .claim && released?.event == nil)
        #expect(unit.handle(.denied)?.event == .denied)
    }

    @Test("any error ends a unit")
    func errors() {
        var unit = JujuLeadership()
        _ = unit.handle(.ready)
        let failed = unit.handle(.failed("lease error"))
        #expect(failed?.step == .end && failed?.event == .claimFailed("lease error"))
        #expect(unit.handle(.ready) == nil)
    }

}
