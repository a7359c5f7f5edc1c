import NIOCore
import Testing

@testable import leaseclaimer

@Suite("Juju's load")
struct JujuTests {
    private let start = Instant(nanoseconds: 1_000_000_000_000)

    private func at(_ milliseconds: Int64) -> Instant { self.start + .milliseconds(milliseconds) }

    @Test("a unit extends its claim, waits after a denial, and then claims again")
    func life() {
        var unit = JujuLeadership()
        #expect(unit.handle(.ready, now: self.at(0))?.step == .claim)
        let granted = unit.handle(.granted, now: self.at(10))
        #expect(granted?.step == .pause && granted?.event == .claimed)
        #expect(unit.handle(.ready, now: self.at(5_000))?.step == .claim)
        #expect(unit.handle(.granted, now: self.at(5_010))?.event == .extended(held: .seconds(5)))
        #expect(unit.handle(.ready, now: self.at(9_000))?.step == .claim)
        let lost = unit.handle(.denied, now: self.at(9_010))
        #expect(lost?.step == .block && lost?.event == .lost(held: .seconds(9)))
        let released = unit.handle(.released, now: self.at(12_000))
        #expect(released?.step == .claim && released?.event == .unblocked)
        #expect(unit.handle(.denied, now: self.at(12_010))?.event == .denied)
    }

    @Test("any error ends a unit")
    func errors() {
        var unit = JujuLeadership()
        _ = unit.handle(.ready, now: self.at(0))
        let failed = unit.handle(.failed("lease error"), now: self.at(1))
        #expect(failed?.step == .end && failed?.event == .claimFailed("lease error"))
        #expect(unit.handle(.ready, now: self.at(2)) == nil)
    }

    private func lines(_ form: LineWriter.Form, _ body: (LineWriter) -> Void) -> [String] {
        var lines: [String] = []
        let writer = LineWriter(
            form,
            start: self.start,
            claimTime: .seconds(60),
            renewTime: .seconds(30)
        ) { line, isError in lines.append((isError ? "! " : "") + line) }
        body(writer)
        return lines
    }

    private func writeAll(_ writer: LineWriter) {
        let now = self.at(12_345)
        writer.writeConnected("a/0", took: .milliseconds(45), at: now, process: 123)
        writer.write(.claimed, lease: "a", unit: "a/0", took: .milliseconds(5), at: now)
        writer.write(.extended(held: .seconds(90)), lease: "a", unit: "a/0", took: .milliseconds(1_500), at: now)
        writer.write(.lost(held: .seconds(3_600)), lease: "a", unit: "a/0", took: .milliseconds(7), at: now)
        writer.write(.denied, lease: "a", unit: "a/1", took: .milliseconds(3), at: now)
        writer.write(.unblocked, lease: "a", unit: "a/1", took: .seconds(31), at: now)
        writer.write(.blockFailed("connection is shut down"), lease: "a", unit: "a/1", took: .seconds(2), at: now)
        writer.write(.claimFailed("lease error"), lease: "a", unit: "a/1", took: .seconds(2), at: now)
    }

    @Test("short lines have the format of Juju's tool")
    func quiet() {
        #expect(
            self.lines(.quiet, self.writeAll) == [
                "   12.345s connected [   123]    1 a/0 in 45ms", "   12.345s claimed  a/0 in 5ms",
                "   12.345s extended a/0 held for 1m30s in 1.5s", "   12.345s lost     a/0 after 1h0m0s in 7ms",
                "!    12.345s blocking for leadership of \"a\" for \"a/1\" failed in 2s with error blocking on leadership"
                    + " release: connection is shut down",
                "!    12.345s claim of \"a\" for \"a/1\" failed in 2s: lease error",
            ]
        )
    }

    @Test("verbose lines have the format of Juju's tool")
    func verbose() {
        let lines = self.lines(.verbose, self.writeAll)
        #expect(lines.count == 8)
        #expect(
            lines[1] == "   12.345s claimed leadership of \"a\" for \"a/0\" for 1m0s in 5ms, renewing after 30s"
        )
        #expect(
            lines[2]
                == "   12.345s extended leadership of \"a\" for \"a/0\" for 1m0s in 1.5s, held for 1m30s, renewing after 30s"
        )
        #expect(
            lines[3]
                == "   12.345s lost leadership of \"a\" for \"a/0\" after 1h0m0s in 7ms, blocking until released"
        )
        #expect(lines[4] == "   12.345s claim of \"a\" for \"a/1\" denied in 3ms, blocking until released")
        #expect(lines[5] == "   12.345s blocking of \"a\" for \"a/1\" returned after 31s, attempting to claim")
    }

    @Test("a unit's name determines its application, its number and its account")
    func names() throws {
        let unit = try #require(JujuUnit("my-app/12"))
        #expect(unit.application == "my-app")
        #expect(unit.number == 12)
        #expect(unit.tag == "unit-my-app-12")
        for name in ["mysql", "/0", "mysql/", "mysql/x", "mysql/-1", "my sql/0"] { #expect(JujuUnit(name) == nil) }
    }
}
