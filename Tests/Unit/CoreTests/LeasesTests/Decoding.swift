@testable import HoldfastLeases

extension LeaseOperation {
    func encoded() -> [UInt8] {
        var bytes: [UInt8] = []
        self.encode(into: &bytes)
        return bytes
    }

    /// Decodes one operation. Throws an error if `bytes` contains more than that.
    init(decoding bytes: [UInt8]) throws(LeaseCodecError) {
        self = try [LeaseOperation](decoding: bytes, from: 0, count: 1)[0]
    }
}

extension OperationResult {
    func encoded() -> [UInt8] {
        var bytes: [UInt8] = []
        self.encoded(into: &bytes)
        return bytes
    }

    /// Decodes one result. Throws an error if `bytes` contains more than that.
    init(decoding bytes: [UInt8]) throws(LeaseCodecError) {
        self = try [OperationResult](decoding: bytes, from: 0, count: 1)[0]
    }
}
