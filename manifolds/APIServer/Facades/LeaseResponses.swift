import HoldfastController
package import HoldfastLeases
import HoldfastRPC
package import HoldfastWire
import NIOCore

// Writes the responses of the `Lease` facade. They are written directly as text, without creating a `JSONValue`,
// because there can be 100,000 results a second.

/// The invalid items of a call. Each of them gets an error as its result. The other items are processed normally.
struct InvalidItems: Sendable {
    /// The errors with the positions of their items, in ascending order.
    private(set) var errors: [(index: Int, error: RPCFailure)] = []

    /// Decodes the items of a call. Returns the values of the valid items, and the errors that `decode` has thrown for
    /// the other ones.
    static func decode<Value>(
        _ items: [JSONValue],
        _ decode: (JSONValue) throws(RPCFailure) -> Value
    ) -> (values: [Value], invalid: InvalidItems) {
        var (values, invalid) = ([Value](), InvalidItems())
        values.reserveCapacity(items.count)
        for (index, item) in items.enumerated() {
            do throws(RPCFailure) {
                values.append(try decode(item))
            } catch {
                invalid.errors.append((index, error))
            }
        }
        return (values, invalid)
    }
}

extension JSONWriter {
    /// Appends the response of a call, which contains a result for each item in the order of the request.
    ///
    /// - Parameters:
    ///   - items: the valid items.
    ///   - invalid: the invalid items. The result of each is its error.
    ///   - globalTime: the current global time. Clients use it to choose the `notAfter` of their next operations.
    ///   - cursor: the position at which the client can begin a watch.
    ///   - leader: the address of the leader, if that is another controller.
    ///   - write: appends the result of one valid item.
    mutating func writeResults<Item>(
        _ items: some Sequence<Item>,
        _ invalid: InvalidItems = InvalidItems(),
        globalTime: GlobalTime? = nil,
        cursor: WatchCursor? = nil,
        lastID: UInt64? = nil,
        leader: String? = nil,
        _ write: (inout JSONWriter, Item) -> Void
    ) {
        self.writeStaticString("{\"results\":[")
        var index = 0
        var errors = invalid.errors[...]
        func writeErrors(to text: inout JSONWriter) {
            while let next = errors.first, next.index == index {
                if index > 0 { text.writeStaticString(",") }
                text.writeJSON(next.error.asItem)
                errors.removeFirst()
                index += 1
            }
        }
        for item in items {
            if !errors.isEmpty { writeErrors(to: &self) }
            if index > 0 { self.writeStaticString(",") }
            write(&self, item)
            index += 1
        }
        writeErrors(to: &self)
        self.writeStaticString("]")
        if let lastID { self.writeMember(",\"last-id\":", lastID) }
        if let leader { self.writeMember(",\"leader\":", leader) }
        self.writeEnd(globalTime, cursor: cursor)
    }

    /// Appends the cursor and the global time, if they are not `nil`, and the closing brace of the response.
    mutating func writeEnd(_ globalTime: GlobalTime?, cursor: WatchCursor? = nil) {
        if let cursor { self.writeMember(",\"cursor\":", cursor.text) }
        if let globalTime { self.writeMember(",\"global-time-ms\":", globalTime.milliseconds) }
        self.writeStaticString("}")
    }

    /// Appends a member to a JSON object. `name` must include the quotes and separators, for example `,"token":`.
    @inline(__always)
    mutating func writeMember(_ name: StaticString, _ number: UInt64) {
        self.writeStaticString(name)
        self.writeDecimal(min(number, UInt64(Int64.max)))
    }

    @inline(__always)
    mutating func writeMember(_ name: StaticString, _ value: String) {
        self.writeStaticString(name)
        self.writeJSON(value)
    }

    mutating func writeMember(_ name: StaticString, _ value: Bool) {
        self.writeStaticString(name)
        self.writeStaticString(value ? "true" : "false")
    }

    mutating func writeHolder(_ holder: Holder) {
        let (name, instance, value) = holder.parts
        self.writeMember(",\"holder\":", name)
        if let instance { self.writeMember(",\"instance\":", instance) }
        if let value { self.writeMember(",\"value\":", value) }
    }

    mutating func writeGrant(_ grant: Grant) {
        self.writeHolder(grant.holder)
        self.writeTerms(of: grant)
    }

    private mutating func writeTerms(of grant: borrowing Grant) {
        self.writeMember(",\"token\":", grant.token.rawValue)
        self.writeMember(",\"expires-in-ms\":", grant.remainingMilliseconds)
        if grant.sessionVersion > 0 { self.writeMember(",\"session-version\":", grant.sessionVersion) }
    }

    // MARK: Outcomes of operations

    /// Appends the result of one operation, as a JSON object.
    ///
    /// - Parameters:
    ///   - isBrief: see `APIClient.wantsBriefResults`.
    ///   - now: the global time, if the result may name a moment for the next renewal.
    package mutating func writeOutcome(
        _ outcome: OperationOutcome,
        of operation: LeaseOperation,
        isBrief: Bool = false,
        now: GlobalTime? = nil
    ) {
        if isBrief, case .applied(.granted(let grant), _) = outcome, !grant.ignoresValue(of: operation) {
            self.writeStaticString("{\"outcome\":\"applied\"")
            self.writeTerms(of: grant)
            if operation.needsRenewal { self.writeNextRenewal(of: grant) }
        } else {
            self.writeCompleteOutcome(outcome, of: operation)
        }
        if let now, let delay: UInt64 = operation.sharedRenewal(after: outcome, now: now) {
            self.writeMember(",\"shared-renewal-in-ms\":", delay)
        }
        self.writeStaticString("}")
    }

    /// Appends a result without its closing brace.
    private mutating func writeCompleteOutcome(_ outcome: OperationOutcome, of operation: LeaseOperation) {
        self.writeMember("{\"lease\":", operation.command.key?.name ?? "")
        var id = operation.id
        var notAfter: GlobalTime? = operation.notAfter == .zero ? nil : operation.notAfter
        if operation.kind == .resolve, case .resolve(_, let queried, _) = operation.command {
            (id, notAfter) = (queried, nil)
        }
        switch outcome {
        case .applied(let result, _):
            self.writeResult(result, of: operation, kind: operation.kind)
        case .rejected(let rejection):
            // If the query `Resolve` was rejected, the outcome of the operation that it asks about is still unknown.
            let rejected: StaticString =
                rejection.reason == .overloaded ? ",\"outcome\":\"refused\"" : ",\"outcome\":\"never\""
            self.writeStaticString(operation.kind == .resolve ? ",\"outcome\":\"unknown\"" : rejected)
            self.writeRejection(rejection)
        case .unknown(let rejection):
            self.writeStaticString(",\"outcome\":\"unknown\"")
            self.writeRejection(rejection)
        }
        self.writeStaticString(",\"operation-id\":\"")
        self.writeHexadecimal(id)
        self.writeStaticString("\"")
        if let notAfter { self.writeMember(",\"not-after-ms\":", notAfter.milliseconds) }
    }

    private mutating func writeRejection(_ rejection: Rejection) {
        self.writeMember(",\"reason\":", rejection.reason.rawValue)
        if let retry = rejection.retryAfterMilliseconds { self.writeMember(",\"retry-after-ms\":", retry) }
    }

    /// Appends the time after which the holder should extend the lease, which is half of the remaining time. During an
    /// overload, leases last longer than requested, so their holders then extend them less often.
    @inline(__always)
    private mutating func writeNextRenewal(of grant: borrowing Grant) {
        self.writeMember(",\"next-renewal-in-ms\":", grant.remainingMilliseconds / 2)
    }

    /// - Parameter kind: the kind of operation that had this result. `Resolve` returns the result of another operation.
    private mutating func writeResult(_ result: OperationResult?, of operation: LeaseOperation, kind: OperationKind) {
        switch result {
        case .granted(let grant):
            self.writeStaticString(",\"outcome\":\"applied\"")
            self.writeGrant(grant)
            if grant.ignoresValue(of: operation) { self.writeMember(",\"reason\":", "value-unchanged") }
            if operation.needsRenewal { self.writeNextRenewal(of: grant) }
        case .held(let grant):
            self.writeStaticString(",\"outcome\":\"held\"")
            self.writeGrant(grant)
            if grant.isPinned { self.writeStaticString(",\"pinned\":true") }
        case .noSession:
            self.writeStaticString(",\"outcome\":\"never\",\"reason\":\"no-session\"")
        case .notHeld:
            self.writeStaticString(",\"outcome\":\"never\",\"reason\":\"not-held\"")
        case .heldBeforeRestore:
            self.writeStaticString(",\"outcome\":\"never\",\"reason\":\"not-held\",\"restored\":true")
        case .revoked where kind.requestsLease:
            // The claim or extension was denied, because an operator had revoked the lease. Report the reason
            // `not-held`, because the lease has already ended. The reason `revoking` is for a revoked lease that still
            // has time left.
            self.writeStaticString(",\"outcome\":\"never\",\"reason\":\"not-held\"")
        case .revoking(let remaining) where kind.requestsLease:
            self.writeMember(",\"outcome\":\"never\",\"reason\":\"revoking\",\"expires-in-ms\":", remaining)
        case .revoked, .accountChanged, nil:
            self.writeStaticString(",\"outcome\":\"applied\"")
        case .revoking(let remaining):
            // An operator has revoked the lease. It becomes free when the time that was granted to its holder has
            // passed.
            self.writeMember(",\"outcome\":\"applied\",\"expires-in-ms\":", remaining)
        case .pinned(let isPinned):
            self.writeMember(",\"outcome\":\"applied\",\"pinned\":", isPinned)
        // If the query `Resolve` itself failed, the outcome of the operation that it asks about is still unknown.
        case .expired where kind == .resolve, .invalid where kind == .resolve, .refused where kind == .resolve:
            self.writeStaticString(",\"outcome\":\"unknown\",\"reason\":\"try-again\"")
        case .expired:
            self.writeStaticString(",\"outcome\":\"never\",\"reason\":\"expired\"")
        case .invalid(let rule):
            self.writeMember(",\"outcome\":\"never\",\"reason\":\"invalid\",\"message\":", rule)
        case .refused(let reason):
            self.writeMember(",\"outcome\":\"refused\",\"reason\":\"full\",\"message\":", reason)
        case .closed(let closed):
            self.writeMember(",\"outcome\":\"refused\",\"reason\":\"closed\",\"message\":", closed.reason)
            self.writeMember(",\"retry-after-ms\":", closed.retryAfter)
        case .resolved(.applied(.revoking(let remaining))):
            self.writeMember(",\"outcome\":\"applied\",\"reason\":\"revoking\",\"expires-in-ms\":", remaining)
        case .resolved(.applied(.revoked)):
            self.writeStaticString(",\"outcome\":\"applied\",\"reason\":\"revoked\"")
        case .resolved(.applied(let result)):
            self.writeResult(result, of: operation, kind: kind)
        case .resolved(.denied(let result)):
            self.writeResult(result, of: operation, kind: .claim)
        case .resolved(.never):
            self.writeStaticString(",\"outcome\":\"never\",\"reason\":\"not-applied\"")
        case .resolved(.forgotten):
            self.writeStaticString(",\"outcome\":\"unknown\",\"reason\":\"forgotten\"")
        }
    }
}

extension Grant {
    /// Whether the operation is a claim whose `value` was ignored. A lease keeps the value from its holder's first
    /// claim, even if the holder claims it again with another value.
    fileprivate func ignoresValue(of operation: LeaseOperation) -> Bool {
        guard operation.kind == .claim, let claimed = operation.holder else { return false }
        return claimed.text != self.holder.text && claimed.parts.value != nil
    }
}
