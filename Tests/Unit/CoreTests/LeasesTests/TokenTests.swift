import Testing

@testable import HoldfastLeases

@Suite struct TokenTests {
    /// A time in 2027, in microseconds since 1970.
    private static let start: UInt64 = 1_800_000_000_000_000
    private static let second: UInt64 = 1_000_000
    private static let day: UInt64 = 86_400 * Self.second

    /// Grants a new lease at `date`, which is in microseconds, and returns its token.
    @discardableResult
    private func grant(_ state: inout LeaseState, at date: UInt64, version: UInt8 = 10) throws -> UInt64 {
        state.restoration?.grantsBegin = .zero
        state = try LeaseState(decoding: state.encodedSnapshot())
        let (number, clock) = (UInt64(state.count), state.globalTime.advanced(byMilliseconds: 1))
        let command = LeaseCommand.claim(key("\(number)"), holder: "a", milliseconds: 5_000)
        let claim = LeaseOperation(id: OperationID(high: 0, low: number), notAfter: clock, command: command)
        _ = state.apply(LeaseBatch(clock: clock, date: date / 1_000, operations: [claim], version: version))
        return try #require(state.lease(key("\(number)"))).token.rawValue
    }

    private func restore(_ backup: LeaseState, of backupDate: UInt64, at date: UInt64) -> LeaseState {
        backup.restored(Founding(date: date, salt: 0), backupDate: backupDate)
    }

    @Test("no token repeats after all machines were reset to a snapshot", arguments: [0, 1 << 52 - 1] as [UInt64])
    func reset(tokensAbove: UInt64) throws {
        var state = LeaseState(Founding(date: Self.start, tokensAbove: tokensAbove, salt: 0))
        #expect(try self.grant(&state, at: Self.start) > tokensAbove)
        var snapshot = state
        let forgotten = try self.grant(&state, at: Self.start + Self.second)
        #expect(try self.grant(&snapshot, at: Self.start + Self.second + 1_000) > forgotten)
    }

    @Test("an upgraded cluster's tokens follow the clock from the switch on", arguments: [0, 1 << 52 - 1] as [UInt64])
    func upgraded(last: UInt64) throws {
        var state = LeaseState(lastToken: FencingToken(last))
        let first = try self.grant(&state, at: Self.start, version: 9)
        #expect(first == max(last, Self.start) + 1)
        #expect(try self.grant(&state, at: Self.start + Self.day, version: 9) == first + 1)
        let switched = try self.grant(&state, at: Self.start + Self.day)
        #expect(try self.grant(&state, at: Self.start + 2 * Self.day) == switched + Self.day)
    }

    @Test(
        "each cluster stays above all earlier ones, even if they keep running and it comes from an older backup",
        arguments: [0, 1, 400] as [UInt64]
    )
    func successors(days: UInt64) throws {
        let step = days * Self.day + 10 * Self.second
        let original = LeaseState(Founding(date: Self.start, salt: 0))
        let first = self.restore(original, of: Self.start, at: Self.start + step)
        let clusters = [
            original, first, self.restore(first, of: Self.start + step, at: Self.start + 2 * step),
            self.restore(original, of: Self.start, at: Self.start + 3 * step),
            LeaseState(Founding(date: Self.start + 4 * step, salt: 0)),
        ]
        for (var earlier, var later) in zip(clusters, clusters.dropFirst()) {
            #expect(earlier.cursorBase < later.cursorBase)
            let date = Self.start + 5 * step
            #expect(try self.grant(&earlier, at: date + 5 * Self.second) < self.grant(&later, at: date))
        }
    }

    @Test("a restore, and a second one, stay above a cluster whose clock was once far ahead")
    func wrongClock() throws {
        var original = LeaseState(Founding(date: Self.start + 9_000 * Self.day, salt: 0))
        try self.grant(&original, at: Self.start + 20_000 * Self.day)
        var first = self.restore(original, of: Self.start, at: Self.start + Self.day)
        var second = self.restore(original, of: Self.start, at: Self.start + 2 * Self.day)
        #expect(original.cursorBase < first.cursorBase && first.cursorBase < second.cursorBase)
        let date = Self.start + 3 * Self.day
        #expect(try self.grant(&original, at: date) + Self.day < self.grant(&first, at: date))
        #expect(try self.grant(&first, at: date) < self.grant(&second, at: date))
    }

    @Test("a later restore of a backup stays above an earlier one, even after the calendar has overtaken its offset")
    func overtakenOffset() throws {
        let original = LeaseState(Founding(date: Self.start + Self.day, salt: 0))
        var first = self.restore(original, of: Self.start, at: Self.start + Self.second)
        var second = self.restore(original, of: Self.start, at: Self.start + 2 * Self.day)
        let date = Self.start + 3 * Self.day
        #expect(try self.grant(&first, at: date) < self.grant(&second, at: date))
    }

    @Test("whatever a clock says, tokens remain available below 2^53", arguments: [0, UInt64.max])
    func limit(date: UInt64) throws {
        var state = LeaseState(Founding(date: date, salt: 0))
        let first = try self.grant(&state, at: .max)
        #expect(try self.grant(&state, at: 0) == first + 1)
        state = self.restore(state, of: Self.start, at: Self.start)
        #expect(try (first + 2..<FencingToken.largest - 1 << 50).contains(self.grant(&state, at: .max)))
    }
}
