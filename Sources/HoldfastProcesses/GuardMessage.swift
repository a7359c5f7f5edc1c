import FoundationEssentials

/// A message between a guard and its supervisor. Both run the same executable, so plain values travel as their bytes in
/// memory. `Codable` would add milliseconds to each `lease run`, in which Swift's runtime prepares the types.
package protocol GuardMessage {
    func write(to fields: inout MessageFields)
    init(from fields: inout MessageFields) throws
}

extension GuardMessage {
    package var bytes: [UInt8] {
        var fields: MessageFields = .init(bytes: [])
        self.write(to: &fields)
        return Array(fields.bytes)
    }

    /// Returns nil if the message is incomplete.
    package init?(bytes: [UInt8]) {
        var fields: MessageFields = .init(bytes: bytes[...])
        try? self.init(from: &fields)
    }

    /// Reads a line that `MessageSocket` has sent.
    package init?(line: some Sequence<UInt8>) {
        guard let bytes = Data(base64Encoded: Data(line)) else { return nil }
        self.init(bytes: Array(bytes))
    }
}

/// The fields of a `GuardMessage`. Take them in the order in which they were added, and with the same types.
package struct MessageFields {
    private struct Incomplete: Error {}

    fileprivate var bytes: ArraySlice<UInt8>

    package mutating func add(_ value: some BitwiseCopyable) { withUnsafeBytes(of: value) { self.bytes += $0 } }

    package mutating func take<Value: BitwiseCopyable>(_: Value.Type = Value.self) throws -> Value {
        try self.take(count: MemoryLayout<Value>.size).withUnsafeBytes { $0.loadUnaligned(as: Value.self) }
    }

    package mutating func add(bytes: [UInt8]) {
        self.add(bytes.count)
        self.bytes += bytes
    }

    package mutating func takeBytes() throws -> [UInt8] { Array(try self.take(count: self.take())) }

    package mutating func add(text: String) { self.add(bytes: Array(text.utf8)) }

    package mutating func takeText() throws -> String { String(decoding: try self.takeBytes(), as: UTF8.self) }

    package mutating func add(optional text: String?) {
        self.add(text != nil)
        if let text { self.add(text: text) }
    }

    package mutating func takeOptional() throws -> String? { try self.take() ? self.takeText() : nil }

    private mutating func take(count: Int) throws -> ArraySlice<UInt8> {
        guard (0...self.bytes.count).contains(count) else { throw Incomplete() }
        defer { self.bytes.removeFirst(count) }
        return self.bytes.prefix(count)
    }
}

extension GuardRequest: GuardMessage {
    package func write(to fields: inout MessageFields) { fields.add(self) }

    package init(from fields: inout MessageFields) throws { self = try fields.take() }
}

extension GuardReport: GuardMessage {
    /// A report without its texts.
    private enum Kind: BitwiseCopyable {
        case started(Int32)
        case notification(isFromFirst: Bool)
        case late, protected, denied, survivor, ended
    }

    package func write(to fields: inout MessageFields) {
        let (kind, text): (Kind, String?) =
            switch self {
            case .started(let process, let path): (.started(process), path)
            case .notification(let text, let isFromFirst): (.notification(isFromFirst: isFromFirst), text)
            case .late: (.late, nil)
            case .protected(let process): (.protected, process)
            case .denied(let process): (.denied, process)
            case .survivor(let process): (.survivor, process)
            case .ended(let outcome): (.ended, outcome.error)
            }
        fields.add(kind)
        fields.add(optional: text)
        guard case .ended(let outcome) = self else { return }
        fields.add((outcome.termination, outcome.runTime, outcome.isLate, outcome.isRestricted))
        fields.add(optional: outcome.leftBehind)
        fields.add(outcome.kill.map { ($0.cause, $0.hadSignal) })
        if let kill: StopRules.Kill = outcome.kill { fields.add(optional: kill.process) }
    }

    package init(from fields: inout MessageFields) throws {
        let (kind, text): (Kind, String?) = try (fields.take(), fields.takeOptional())
        switch kind {
        case .started(let process): self = .started(process, notifySocket: text)
        case .notification(let isFromFirst): self = .notification(text ?? "", isFromFirst: isFromFirst)
        case .late: self = .late
        case .protected: self = .protected(process: text ?? "")
        case .denied: self = .denied(process: text ?? "")
        case .survivor: self = .survivor(process: text ?? "")
        case .ended:
            var outcome: ProgramOutcome = .init(error: text)
            (outcome.termination, outcome.runTime, outcome.isLate, outcome.isRestricted) = try fields.take()
            outcome.leftBehind = try fields.takeOptional()
            if let (cause, hadSignal) = try fields.take((StopRules.KillCause, Bool)?.self) {
                outcome.kill = .init(cause: cause, process: try fields.takeOptional(), hadSignal: hadSignal)
            }
            self = .ended(outcome)
        }
    }
}
