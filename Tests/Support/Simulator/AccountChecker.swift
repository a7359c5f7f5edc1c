import HoldfastLeases

/// Checks that after an account's secret token is replaced, the old token stays valid for the requested time, and at
/// most a second longer.
struct AccountChecker {
    private(set) var version: UInt64 = 0
    /// When the old secret token of each account stops being valid, in milliseconds of global time.
    private var ends: [String: UInt64] = [:]

    /// Advances global time to `now`, and returns how many replaced account tokens have expired.
    mutating func advance(from old: GlobalTime, to now: GlobalTime) -> Int {
        guard old.milliseconds / 1_000 < now.milliseconds / 1_000 else { return 0 }
        let ended = self.ends.filter { $0.value < now.milliseconds }.keys
        for name in ended { self.ends[name] = nil }
        if !ended.isEmpty { self.version += 1 }
        return ended.count
    }

    /// Checks the result of a command that gives an account a new secret token and keeps the old token valid until
    /// `end`.
    mutating func rotated(_ name: String, until end: GlobalTime?, basedOn version: UInt64, _ result: OperationResult)
        throws(Violation)
    {
        guard result == (version == self.version ? .accountChanged : .notHeld) else {
            throw Violation("a change of version \(version) had the result \(result) at version \(self.version)")
        }
        guard result == .accountChanged else { return }
        self.ends[name] = end?.milliseconds
        self.version += 1
    }

    func compare(_ table: AccountTable?) throws(Violation) {
        guard table?.version == self.version, table?.oldTokens.mapValues(\.end) == self.ends else {
            throw Violation("the old tokens are \(table?.oldTokens ?? [:]) instead of \(self.ends)")
        }
    }
}
