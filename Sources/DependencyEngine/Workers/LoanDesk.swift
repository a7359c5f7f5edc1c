import HoldfastUtilities

/// Lets loans from ready workers begin and end on the caller's thread. Thread-safe.
///
/// After one loan through the engine, the engine *offers* that value here. Before each of its decisions, it withdraws
/// all offers and takes over the open loans. So the machine decides as if it had granted each loan itself.
final class LoanDesk: Sendable {
    /// What a loan of one worker's value needs.
    struct Offer: Sendable {
        let lender: WorkerHandle
        let output: any Output
        /// The permits that cover the value.
        let coverages: [Coverage]
        /// The tenures that cover what a borrower installs during its loan.
        let installTenures: [TenureID]
    }

    /// A name as one caller means it.
    struct Name: Hashable, Sendable {
        private let text: String
        /// The engine of a worker in a scope. Nil for all other callers, who use full names.
        private let scoped: Engine?

        init(_ text: String, in engine: Engine) {
            (self.text, self.scoped) = (text, engine.owner.scopes.isEmpty ? nil : engine)
        }

        static func == (left: Name, right: Name) -> Bool { left.scoped === right.scoped && left.text == right.text }

        func hash(into hasher: inout Hasher) {
            hasher.combine(self.text)
            hasher.combine(self.scoped.map(ObjectIdentifier.init))
        }
    }

    private struct State {
        var offers: [Name: Offer] = [:]
        var loans: [ObjectIdentifier: Loan] = [:]
        var requestCount: Int = 0
    }

    /// One of so many loans goes through the engine. A loop of loans would otherwise never let other tasks use its
    /// thread.
    private static let pauseInterval: Int = 128

    private let state = Locked(State())

    func offer(_ offer: Offer, as name: Name) { self.state.withLock { $0.offers[name] = offer } }

    /// Returns nil if the caller must ask the engine.
    func beginLoan<Value: Sendable>(of name: Name) -> (Value, Loan)? {
        self.state.withLock { state in
            state.requestCount += 1
            guard !state.requestCount.isMultiple(of: Self.pauseInterval), let offer: Offer = state.offers[name],
                let value: Value = offer.output.value(as: Value.self),
                let loan = Loan(offer)
            else { return nil }
            state.loans[ObjectIdentifier(loan)] = loan
            return (value, loan)
        }
    }

    /// Returns false if the engine has the loan, and so must end it.
    func end(_ loan: Loan) -> Bool {
        guard self.state.withLock({ $0.loans.removeValue(forKey: ObjectIdentifier(loan)) }) != nil else { return false }
        loan.end(wasAbandoned: false)
        return true
    }

    func has(_ loan: Loan) -> Bool { self.state.withLock { $0.loans[ObjectIdentifier(loan)] != nil } }

    /// Withdraws all offers, and returns the open loans, for which the caller is then responsible.
    func close() -> [Loan] { Array(self.state.withLock { exchange(&$0, with: State()) }.loans.values) }
}
