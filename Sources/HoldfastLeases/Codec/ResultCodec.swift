extension OperationResult {
    /// Appends this result to `bytes`. The result has no format version of its own, because the message that contains
    /// it has one.
    package func encoded(into bytes: inout [UInt8]) {
        switch self {
        case .granted(let grant):
            bytes.append(1)
            grant.encode(into: &bytes)
        case .held(let grant):
            bytes.append(2)
            grant.encode(into: &bytes)
        case .notHeld:
            bytes.append(3)
        case .heldBeforeRestore:
            bytes.append(19)
        case .noSession:
            bytes.append(13)
        case .accountChanged:
            bytes.append(14)
        case .closed(.untilOpened):
            bytes.append(16)
        case .closed(.byRival(let address)):
            bytes.append(18)
            bytes.append(text: address)
        case .closed(.waiting(let milliseconds)):
            bytes.append(17)
            bytes.append(varint: milliseconds)
        case .revoked:
            bytes.append(4)
        case .revoking(let milliseconds):
            bytes.append(5)
            bytes.append(varint: milliseconds)
        case .pinned(let pinned):
            bytes.append(6)
            bytes.append(flag: pinned)
        case .expired:
            bytes.append(7)
        case .invalid(let reason):
            bytes.append(8)
            bytes.append(text: reason)
        case .refused(let reason):
            bytes.append(9)
            bytes.append(text: reason)
        case .resolved(.applied(let result)):
            bytes.append(10)
            result.encoded(into: &bytes)
        case .resolved(.denied(let result)):
            bytes.append(15)
            result.encoded(into: &bytes)
        case .resolved(.never):
            bytes.append(11)
        case .resolved(.forgotten):
            bytes.append(12)
        }
    }

    init(from reader: inout ByteReader) throws(LeaseCodecError) {
        try self.init(tag: try reader.byte("result"), from: &reader)
    }

    private init(tag: UInt8, from reader: inout ByteReader) throws(LeaseCodecError) {
        switch tag {
        case 1: self = .granted(try Grant(from: &reader))
        case 2: self = .held(by: try Grant(from: &reader))
        case 3: self = .notHeld
        case 4: self = .revoked
        case 5: self = .revoking(remainingMilliseconds: try reader.varint("remaining time"))
        case 6: self = .pinned(try reader.flag("pinned"))
        case 7: self = .expired
        case 8: self = .invalid(try reader.text("reason"))
        case 9: self = .refused(try reader.text("reason"))
        case 10, 15:
            let inner = try reader.byte("result")
            // The result of a `resolve` never contains another such result. Check this before the recursive call.
            // Otherwise, damaged data could cause a very deep recursion.
            try reader.require(![10, 11, 12, 15].contains(inner), "result")
            let result = try OperationResult(tag: inner, from: &reader)
            self = .resolved(tag == 10 ? .applied(result) : .denied(result))
        case 11: self = .resolved(.never)
        case 12: self = .resolved(.forgotten)
        case 13: self = .noSession
        case 14: self = .accountChanged
        case 16: self = .closed(.untilOpened)
        case 17: self = .closed(.waiting(milliseconds: try reader.varint("remaining time")))
        case 18: self = .closed(.byRival(address: try reader.text("address")))
        case 19: self = .heldBeforeRestore
        default: throw reader.error(.unknownTag, "result")
        }
    }
}

extension [OperationResult] {
    /// Reads `count` results that `encoded(into:)` has written, from `offset` to the end of `bytes`.
    package init(decoding bytes: [UInt8], from offset: Int, count: Int) throws(LeaseCodecError) {
        self = try ByteReader.read(bytes, from: offset) { reader throws(LeaseCodecError) in
            var results: [OperationResult] = []
            for _ in 0..<count { results.append(try OperationResult(from: &reader)) }
            try reader.finish("results")
            return results
        }
    }
}

extension Grant {
    fileprivate func encode(into bytes: inout [UInt8]) {
        bytes.append(text: self.holder.text)
        bytes.append(varint: self.token.rawValue)
        bytes.append(varint: self.remainingMilliseconds)
        bytes.append(varint: self.sessionVersion)
        bytes.append(self.isPinned ? 1 : 0)
    }

    fileprivate init(from reader: inout ByteReader) throws(LeaseCodecError) {
        self.init(
            holder: Holder(text: try reader.text("holder")),
            token: FencingToken(try reader.varint("token", atMost: FencingToken.largest)),
            remainingMilliseconds: try reader.varint("remaining time"),
            sessionVersion: try reader.varint("session version")
        )
        self.isPinned = try reader.flag("pinned")
    }
}
