import HoldfastUtilities
import HoldfastWire
import NIOCore

/// Operations of different leases that a client sends as one call.
///
/// Only operations with the same method and time limit are combined, because the controller responds only when the
/// slowest operation has finished. Lease extensions are never combined. An overloaded leader delays an extension that
/// is early or cannot succeed, and that would also delay the urgent extensions in the same call. So each extension gets
/// its own call, and only the write to the socket is shared.
struct CombinedCall: Sendable {
    struct Kind: Equatable {
        let method: String
        let timeout: Duration
        /// Whether the call may be delayed briefly, to be sent together with other calls; see
        /// `LeaseHolding.Attempt.mayWait`.
        let mayWait: Bool
    }

    struct Operation: Sendable {
        let lease: Lease
        let id: OperationID
        let item: JSONValue
        let completion: @Sendable (Result<LeaseResult, any Error>) -> Void

        /// An upper bound for the size of `item` as JSON, in bytes. Each JSON member has 6 bytes of punctuation, a
        /// number has up to 16 digits, and escapes can double the length of a string.
        var bytes: Int {
            self.item.object?.members.reduce(0) { $0 + $1.key.utf8.count + 6 + 2 * ($1.value.string?.utf8.count ?? 8) }
                ?? 0
        }
    }

    /// The size limit of a combined call, in bytes.
    static let mostBytes = 8_000

    let kind: Kind
    var operations: [Operation]
    var bytes = 0
}

extension ControllerConnection: OperationSender {
    /// Queues an operation. When the event loop has finished its current work, all queued operations are sent together.
    package func send(
        _ request: HoldingRequest,
        timeout: Duration,
        completion: @escaping @Sendable (Result<LeaseResult, any Error>) -> Void
    ) {
        func add(_ method: String, _ request: some LeaseRequest, mayWait: Bool = false) {
            let item = request.item(for: method, timeout: timeout, now: self.globalTime)
            self.add(
                .init(lease: request.lease, id: request.operation, item: item, completion: completion),
                .init(method: method, timeout: timeout, mayWait: mayWait)
            )
        }
        switch request {
        case .claim(let claim): add("Claim", claim, mayWait: claim.mayWait)
        case .extend(let claim): add("Extend", claim, mayWait: claim.mayWait)
        case .revoke(let revoke): add("Revoke", revoke)
        }
    }

    private func add(_ operation: CombinedCall.Operation, _ kind: CombinedCall.Kind) {
        let bytes = operation.bytes
        let isFirst = self.unsent.withLock { calls in
            guard kind.method != "Extend", let index = calls.lastIndex(where: { $0.kind == kind }),
                calls[index].bytes + bytes <= CombinedCall.mostBytes
            else {
                calls.append(CombinedCall(kind: kind, operations: [operation], bytes: bytes))
                return calls.count == 1
            }
            calls[index].operations.append(operation)
            calls[index].bytes += bytes
            return false
        }
        guard isFirst else { return }
        self.loop.eventLoop.execute {
            for call in self.unsent.withLock({ exchange(&$0, with: []) }) { self.send(call) }
        }
    }

    private func send(_ call: CombinedCall) {
        let (kind, operations) = (call.kind, call.operations)
        let params: JSONObject = ["leases": .array(operations.map(\.item))]
        let completion = { @Sendable (response: Result<LeaseResponse, any Error>) in
            do {
                let response = try response.get()
                let results = try zip(operations, response.json.results(count: operations.count)).map {
                    try LeaseResult($1, of: $0.lease, $0.id)
                }
                for (operation, var result) in zip(operations, results) {
                    if response.hasOtherAttempt { result.allowForOtherAttempt() }
                    operation.completion(Result { try result.validated() })
                }
            } catch let error as LeaseClientError where error.isRejection {
                if operations.count == 1 || kind.method == "Claim" && error.isTransient {
                    for operation in operations { operation.completion(.failure(error)) }
                    return
                }
                // A controller rejects the whole call if one operation lacks a permission or exceeds a quota. So send
                // each operation again in its own call, to let the others succeed.
                for operation in operations { self.send(CombinedCall(kind: kind, operations: [operation])) }
            } catch {
                for operation in operations {
                    operation.completion(
                        .success(LeaseResult(operation.lease, .unknown, operation: operation.id, reason: "\(error)"))
                    )
                }
            }
        }
        guard kind.mayWait else {
            self.begin(.init(method: kind.method, params: params, wait: kind.timeout, completion: completion))
            return
        }
        self.sendOnce(kind.method, params, wait: kind.timeout, mayWait: true) {
            completion($0.map { LeaseResponse(json: $0) })
        }
    }
}
