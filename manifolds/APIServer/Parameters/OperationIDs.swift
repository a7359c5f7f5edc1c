import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastUtilities
import HoldfastWire
import Synchronization

/// Generates the ids of operations that one client sent without an id. Thread-safe.
///
/// The first id is random, so other clients cannot guess the ids. The others count up from it, because generating a
/// random number needs a system call.
final class OperationIDs: Sendable {
    private let first = OperationID.random()
    private let count = Atomic<UInt64>(0)

    func next() -> OperationID {
        OperationID(high: self.first.high, low: self.first.low &+ self.count.add(1, ordering: .relaxed).oldValue)
    }
}

extension OperationID {
    /// Reads an id of exactly 32 hexadecimal digits, in upper or lower case.
    init?(hexadecimal text: String) {
        var text = text
        guard let id = text.withUTF8({ OperationID(hexadecimal: $0) }) else { return nil }
        self = id
    }

    init?(hexadecimal digits: UnsafeBufferPointer<UInt8>) {
        guard digits.count == 32, let high = Self.number(digits[..<16]), let low = Self.number(digits[16...]) else {
            return nil
        }
        self.init(high: high, low: low)
    }

    private static func number(_ digits: Slice<UnsafeBufferPointer<UInt8>>) -> UInt64? {
        var number: UInt64 = 0
        for digit in digits {
            let value: UInt8
            switch digit {
            case UInt8(ascii: "0")...UInt8(ascii: "9"): value = digit - UInt8(ascii: "0")
            // Upper-case and lower-case letters differ only in bit 5, so set this bit.
            case UInt8(ascii: "a")...UInt8(ascii: "f"), UInt8(ascii: "A")...UInt8(ascii: "F"):
                value = (digit | 0x20) - UInt8(ascii: "a") + 10
            default: return nil
            }
            number = number << 4 | UInt64(value)
        }
        return number
    }
}

extension JSONWriter {
    /// Appends an id as 32 hexadecimal digits in lower case.
    mutating func writeHexadecimal(_ id: OperationID) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 32) { bytes in
            Hexadecimal.write(high: id.high, low: id.low, to: bytes)
            self.writeBytes(UnsafeRawBufferPointer(bytes))
        }
    }
}
