import HoldfastHolding
import HoldfastUtilities
import HoldfastWire

/// The calls of one connection for which a program waits. If the controller is silent, the client repeats them on
/// another connection, with the same operation ids. The first attempt stays open, and the first response counts.
///
/// Waits, watches and the renewals of held leases and candidacies are not urgent, unless little time is left. So a
/// short pause of a controller does not move all its clients.
struct UrgentCalls: Sendable {
    struct Call: Sendable {
        let method: String
        let params: JSONObject
        let wait: Duration
        let completion: @Sendable (Result<LeaseResponse, any Error>) -> Void
        var isRepeated = false
        /// Whether the connection of one of the two attempts was closed.
        var hasLostAttempt = false
    }

    fileprivate var calls: [Int: Call] = [:]
    fileprivate var lastNumber = 0
}

/// The response to a call of the `Lease` facade.
struct LeaseResponse: Sendable {
    let json: JSONValue
    /// Whether the call was also sent to another controller, which may still apply the operations that this response
    /// rejects; see `LeaseResult.allowForOtherAttempt`.
    var hasOtherAttempt = false
}

extension ControllerConnection {
    /// Calls a method of the `Lease` facade that does not wait for an event.
    ///
    /// - Parameter wait: the time limit that is sent to the controller for processing the call.
    func callLeases(_ method: String, _ params: JSONObject, wait: Duration) async throws -> LeaseResponse {
        try Task.checkCancellation()
        let result = FirstResult<LeaseResponse>()
        let number = self.begin(.init(method: method, params: params, wait: wait) { result.complete($0) })
        return try await withTaskCancellationHandler {
            try await result.value()
        } onCancel: {
            self.end(number, with: .failure(CancellationError()))
        }
    }

    /// Does the same as `callLeases`, but calls a closure instead of suspending, so that no task is needed. Returns the
    /// number of the call.
    @discardableResult
    func begin(_ call: UrgentCalls.Call) -> Int {
        let number = self.urgentCalls.withLock { urgent in
            urgent.lastNumber += 1
            urgent.calls[urgent.lastNumber] = call
            return urgent.lastNumber
        }
        self.sendOnce(call.method, call.params, wait: call.wait, mayWait: false) { self.end(number, with: $0) }
        return number
    }

    /// Also sends the unanswered calls through `other`, oldest first, as far as the client's `RetryBudget` allows.
    func repeatCalls(on other: ControllerConnection) {
        for number in self.urgentCalls.withLock({ $0.calls.filter { !$0.value.isRepeated }.keys.sorted() }) {
            guard self.repeats.withLock({ $0.spend(now: .sinceBoot()) }) else { return }
            let call = self.urgentCalls.withLock { urgent in
                urgent.calls[number]?.isRepeated = true
                return urgent.calls[number]
            }
            guard let call else { continue }
            other.begin(
                .init(method: call.method, params: call.params, wait: call.wait) {
                    self.end(number, with: $0.map(\.json))
                }
            )
        }
    }

    private func end(_ number: Int, with result: Result<JSONValue, any Error>) {
        let call = self.urgentCalls.withLock { urgent -> UrgentCalls.Call? in
            guard let call = urgent.calls[number], call.isRepeated, !call.hasLostAttempt,
                case .failure(let error as LeaseClientError) = result, error.code == .unreachable
            else { return urgent.calls.removeValue(forKey: number) }
            // Wait for the other attempt.
            urgent.calls[number]?.hasLostAttempt = true
            return nil
        }
        guard let call else { return }
        if call.isRepeated, case .failure(let rejection as LeaseClientError) = result, rejection.isRejection {
            // The other controller may still execute the call, so report an error that leaves the outcome unknown.
            var error = LeaseClientError(.unreachable, rejection.message, cause: rejection)
            error.retryAfter = rejection.retryAfter
            return call.completion(.failure(error))
        }
        call.completion(result.map { LeaseResponse(json: $0, hasOtherAttempt: call.isRepeated) })
    }
}
