import Testing

@testable import HoldfastLeases

@Suite struct RestoreTests {
    /// A time in 2026, in microseconds since 1970.
    private static let backupTime: UInt64 = 1_780_000_000_000_000
    private static let day: UInt64 = 86_400_000_000

    @Test("a restored lease keeps its holder and its pins, and gets a larger token")
    func contents() {
        var scene = Scene()
        scene.claim(by: "a")
        scene.pin(by: "operator")
        scene.state = scene.state.restored(tokensAbove: FencingToken(100))
        scene.tick(3_600_000)
        #expect(scene.state.pins(key("db")) == ["operator"])
        #expect(scene.state.allLeases.map { "\($0.1.holder.name) \($0.1.token.rawValue)" } == ["a 101"])
    }

    @Test(
        "tokens grow from the old cluster to its restore, and to a second restore of the same backup",
        arguments: [Self.backupTime - Self.day, Self.backupTime + 2 * Self.day, (1 << 52) - 1] as [UInt64]
    )
    func tokens(last: UInt64) {
        let backup = LeaseState(lastToken: FencingToken(last))
        let restores = [1, 2, 3].map {
            backup.unreachedToken(backupTime: Self.backupTime, now: Self.backupTime + $0 * Self.day).rawValue
        }
        // Each cluster runs for a day, and grants a lease every ten microseconds.
        for (earlier, later) in zip([last] + restores, restores) { #expect(later > earlier + Self.day / 10) }
        #expect(restores.allSatisfy { $0 < FencingToken.largest })
    }

    @Test("tokens that were behind the clock continue at the clock")
    func usualTokens() {
        let backup = LeaseState(lastToken: FencingToken(Self.backupTime + 999_999))
        let now = Self.backupTime + Self.day
        #expect(backup.unreachedToken(backupTime: Self.backupTime, now: now) == FencingToken(now))
    }

    @Test(
        "a restored cluster counts as founded later, even if the old one was founded with a clock that was ahead",
        arguments: [Self.backupTime - Self.day, Self.backupTime, Self.backupTime + 1_000 * Self.day] as [UInt64]
    )
    func order(founding: UInt64) {
        var backup = LeaseState()
        backup.beginCluster(cursorBase: LeaseState.cursorBase(at: founding, after: nil), salt: 0)
        let restores = [0, 10_000_000].map { LeaseState.cursorBase(at: Self.backupTime + $0, after: backup) }
        #expect(backup.cursorBase < restores[0] && restores[0] < restores[1])
    }
}
