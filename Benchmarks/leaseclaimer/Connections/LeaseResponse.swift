import HoldfastRPC
import HoldfastWire
import NIOCore

/// A controller's answer to one operation.
struct Answer: Sendable, Hashable {
    enum Outcome: Sendable, Hashable {
        /// The outcomes in the controllers' responses. `held` means that another holder has the lease. `refused` means
        /// that the cluster is overloaded or full. `never` means that the operation was not applied for another reason,
        /// and never will be.
        case applied, held, refused, never, unknown
        /// The controller returned an error instead of an outcome, or its answer is invalid. Juju's methods also return
        /// an error if the cluster is overloaded.
        case error
    }

    var outcome: Outcome
    var token: UInt64?
    /// The controller's reason for not applying the operation, cut after 60 bytes.
    var reason: String?
    /// How long to wait before another attempt, as recommended by the controller.
    var retryAfter: TimeAmount?
    /// The time until the next extension, as recommended by the controller.
    var nextRenewal: TimeAmount?

    /// The reason why the operation was not applied, as text for the results.
    var reasonText: String {
        let reason = self.reason ?? "\(self.outcome)"
        return self.outcome == .error ? "not valid: \(reason)" : reason
    }
}

extension [Answer] {
    /// Calls `body` once for each series of answers with the same outcome and reason, with the first answer and the
    /// length of the series.
    ///
    /// The answers of a bulk call usually form one series, and counting them together is much faster.
    func forEachSeries(_ body: (Answer, _ count: Int) -> Void) {
        var start = 0
        while start < self.count {
            let first = self[start]
            let count = self[start...].prefix { $0.outcome == first.outcome && $0.reason == first.reason }.count
            body(first, count)
            start += count
        }
    }
}

/// Why a whole call failed. In this case, there are no separate answers to its operations.
struct CallFailure: Sendable, Hashable {
    /// Whether a controller responded, but with an error or an invalid response. If this is false, no response arrived,
    /// and the operations may have been applied.
    var isRejected = false
    /// A short text, such as an error code. Failures with the same text are counted together.
    var reason: String
    var retryAfter: TimeAmount?

    static let connectionLost = CallFailure(reason: "connection lost or not made")
}

/// A message from a controller, which contains the response to one call.
struct LeaseResponse {
    struct Malformed: Error {}

    var id: UInt64
    var failure: CallFailure?

    /// Reads a message. The answers to the operations replace the content of `answers`.
    init(_ message: ByteBuffer, answers: inout [Answer]) throws(Malformed) {
        answers.removeAll(keepingCapacity: true)
        let bulk = message.withUnsafeReadableBytes { bytes in
            let text = bytes.assumingMemoryBound(to: UInt8.self)
            return Self.readBulk(text.span, &answers)
        }
        if let bulk {
            self.id = bulk
            return
        }
        answers.removeAll(keepingCapacity: true)
        guard let value = try? JSONValue.parse(message), let id = value["request-id"]?.int, id > 0 else {
            throw Malformed()
        }
        self.id = UInt64(id)
        let (message, code) = (value["error"]?.string ?? "", value["error-code"]?.string ?? "")
        if !message.isEmpty || !code.isEmpty {
            let retryAfter = value["error-info"]?["retry-after-ms"]?.int
            self.failure = CallFailure(
                isRejected: true,
                reason: (code.isEmpty ? message : code).shortened,
                retryAfter: retryAfter.map { .milliseconds($0) }
            )
        } else if let results = value["response"]?["results"] {
            guard let results = results.array else { throw Malformed() }
            answers += results.map { Answer($0) }
        } else {
            // This response does not contain a list of results. For example, the response of Juju's method that waits
            // for a lease contains at most an `error`. After a success, the `error` is missing or `null`.
            answers.append(Answer(value["response"] ?? [:]))
        }
    }

    /// Returns why the call has failed as a whole, or `nil` if there is one answer for each of its operations.
    func failure(of call: Call, answers: [Answer]) -> CallFailure? {
        guard case nil = self.failure, call.operation.isMeasured, answers.count != call.count else {
            return self.failure
        }
        return CallFailure(isRejected: true, reason: "wrong number of answers")
    }

    // MARK: The common case

    /// Reads a response with a list of results. This is faster than `JSONValue.parse`, because it does not create JSON
    /// values. Returns `nil` if the message has a different form. The caller must then parse it as
    /// `JSONValue`.
    private static func readBulk(_ bytes: Span<UInt8>, _ answers: inout [Answer]) -> UInt64? {
        var reader = JSONReader()
        guard reader.skip(exactly: #"{"request-id":"#, in: bytes), let id = reader.wholeNumber(in: bytes), id > 0,
            reader.skip(exactly: #","response":{"results":["#, in: bytes)
        else { return nil }
        repeat {
            guard let answer = Self.readAnswer(&reader, in: bytes) else { return nil }
            answers.append(answer)
        } while reader.skip(UInt8(ascii: ","), in: bytes)
        guard reader.skip(UInt8(ascii: "]"), in: bytes) else { return nil }
        while reader.skip(UInt8(ascii: ","), in: bytes) {
            guard reader.plainKey(in: bytes) != nil, reader.wholeNumber(in: bytes) != nil else { return nil }
        }
        guard reader.skip(UInt8(ascii: "}"), in: bytes), reader.skip(UInt8(ascii: "}"), in: bytes),
            reader.isAtEnd(in: bytes)
        else { return nil }
        return UInt64(id)
    }

    private static func readAnswer(_ reader: inout JSONReader, in bytes: Span<UInt8>) -> Answer? {
        guard reader.skip(UInt8(ascii: "{"), in: bytes) else { return nil }
        var answer = Answer(outcome: reader.skip(exactly: #""outcome":"applied","#, in: bytes) ? .applied : .error)
        repeat {
            guard let keyRange = reader.plainKey(in: bytes) else { return nil }
            let key = bytes.extracting(keyRange)
            if let text = reader.plainString(in: bytes) {
                if key.equals("outcome") {
                    guard let outcome = Answer.Outcome(bytes.extracting(text)) else { return nil }
                    answer.outcome = outcome
                } else if key.equals("reason") {
                    answer.reason = bytes.text(at: text.prefix(String.longestReason))
                }
            } else {
                guard let number = reader.wholeNumber(in: bytes) else { return nil }
                if key.equals("token") {
                    answer.token = UInt64(number)
                } else if key.equals("retry-after-ms") {
                    answer.retryAfter = .milliseconds(number)
                } else if key.equals("next-renewal-in-ms") {
                    answer.nextRenewal = .milliseconds(number)
                }
            }
        } while reader.skip(UInt8(ascii: ","), in: bytes)
        return reader.skip(UInt8(ascii: "}"), in: bytes) ? answer : nil
    }
}

extension Answer {
    /// Reads the result of one operation from its JSON value. Juju's API methods send no `outcome`. They report a
    /// success as an empty object, or as an object whose `error` is `null`.
    fileprivate init(_ value: JSONValue) {
        if let error = value["error"], !error.isNull {
            let code = error["code"]?.string ?? ""
            self.init(outcome: code == "leadership claim denied" ? .held : .error)
            self.reason = (code.isEmpty ? error["message"]?.string ?? "" : code).shortened
            self.retryAfter = error["info"]?["retry-after-ms"]?.int.map { .milliseconds($0) }
            return
        }
        guard var word = value["outcome"]?.string else {
            self.init(outcome: value == [:] || value["error"] != nil ? .applied : .error)
            return
        }
        self.init(outcome: word.withUTF8 { Outcome($0.span) } ?? .error)
        self.token = value["token"]?.int.flatMap { UInt64(exactly: $0) }
        self.reason = value["reason"]?.string?.shortened
        self.retryAfter = value["retry-after-ms"]?.int.map { .milliseconds($0) }
        self.nextRenewal = value["next-renewal-in-ms"]?.int.map { .milliseconds($0) }
    }
}

extension Answer.Outcome {
    fileprivate init?(_ word: Span<UInt8>) {
        if word.equals("applied") {
            self = .applied
        } else if word.equals("held") {
            self = .held
        } else if word.equals("refused") {
            self = .refused
        } else if word.equals("never") {
            self = .never
        } else if word.equals("unknown") {
            self = .unknown
        } else {
            return nil
        }
    }
}

extension String {
    fileprivate static let longestReason = 60

    /// The first 60 bytes of this text. Reasons are stored for the whole run, so they must be short.
    fileprivate var shortened: String { String(decoding: self.utf8.prefix(Self.longestReason), as: UTF8.self) }
}
