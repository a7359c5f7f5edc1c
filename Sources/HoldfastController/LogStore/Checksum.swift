import HoldfastCZlib

/// Returns the CRC-32 of some numbers and some bytes. It detects all damage that is limited to 32 consecutive bits.
func crc32(of numbers: [UInt64], _ data: [[UInt8]] = []) -> UInt64 {
    let numberBytes = numbers.flatMap { withUnsafeBytes(of: $0.littleEndian, Array.init) }
    var checksum: UInt = 0
    // Skip empty arrays. Swift may pass them as a null pointer, which would make zlib begin a new checksum.
    for bytes in [numberBytes] + data where !bytes.isEmpty { checksum = crc32_z(checksum, bytes, bytes.count) }
    return UInt64(checksum)
}
