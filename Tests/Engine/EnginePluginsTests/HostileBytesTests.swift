import HoldfastUtilities
import Testing

@testable import EnginePlugins

/// Checks that damaged files cannot crash `PluginInspection`, which examines a plugin before it is loaded.
@Suite struct HostileBytesTests {
    private static func inspect(_ bytes: [UInt8]) -> PluginRejection.Reason? {
        PluginInspection.rejection(of: ElfBytes(bytes), for: ElfMaker.host)
    }

    @Test("an incomplete plugin is rejected", arguments: [true, false])
    func truncated(usesGNUHash: Bool) {
        var maker = ElfMaker.plugin()
        maker.usesGNUHash = usesGNUHash
        let whole = maker.bytes()
        #expect(Self.inspect(whole) == nil)
        // Remove more than 16 bytes from the end. The last 16 bytes only mark the end of a table, so the inspection may
        // accept a file without them.
        for length in 0..<(whole.count - 16) { #expect(Self.inspect(Array(whole.prefix(length))) != nil) }
    }

    @Test("an extreme value in any byte of a plugin causes no crash", arguments: [true, false])
    func extremeBytes(usesGNUHash: Bool) {
        var maker = ElfMaker.plugin()
        maker.usesGNUHash = usesGNUHash
        maker.libraries = ["libc.so.6"]
        let whole = maker.bytes()
        for at in whole.indices {
            for value: UInt8 in [0, 1, 0x7F, 0x80, 0xFF] {
                var bytes = whole
                bytes[at] = value
                _ = Self.inspect(bytes)
            }
        }
    }

    @Test("an extreme value in any field of a plugin causes no crash", arguments: [true, false])
    func extremeFields(usesGNUHash: Bool) {
        var maker = ElfMaker.plugin()
        maker.usesGNUHash = usesGNUHash
        let whole = maker.bytes()
        let extremes: [UInt64] = [.max, .max - 7, 1 << 63, 1 << 62, 1 << 32, 0xFFFF_FFFF, UInt64(whole.count), 0]
        for at in stride(from: 16, to: whole.count - 8, by: 8) {
            for value in extremes {
                var bytes = whole
                for byte in 0..<8 { bytes[at + byte] = UInt8(truncatingIfNeeded: value >> (byte * 8)) }
                _ = Self.inspect(bytes)
                _ = try? ElfImage(ElfBytes(bytes)).buildID()
            }
        }
    }

    @Test("randomly damaged plugins cause no crash")
    func randomDamage() {
        let seed = UInt64.random(in: .min ... .max)
        var random = SeededGenerator(seed: seed)
        for round in 0..<5_000 {
            var maker = ElfMaker.plugin()
            maker.usesGNUHash = round.isMultiple(of: 2)
            var bytes = maker.bytes()
            for _ in 0..<Int.random(in: 1...12, using: &random) {
                let at = Int.random(in: 0..<bytes.count, using: &random)
                bytes[at] = UInt8.random(in: 0...255, using: &random)
            }
            if round.isMultiple(of: 3) { bytes = Array(bytes.prefix(Int.random(in: 0...bytes.count, using: &random))) }
            _ = Self.inspect(bytes)
            _ = try? ElfImage(ElfBytes(bytes)).buildID()
        }
        print("random damage: seed \(seed)")
    }

    @Test("a file that becomes shorter during the inspection is rejected")
    func shrinks() {
        let whole = ElfMaker.plugin().bytes()
        let bytes = ElfBytes(count: whole.count) { range in range.upperBound > 200 ? nil : Array(whole[range]) }
        guard case .notAPlugin = PluginInspection.rejection(of: bytes, for: ElfMaker.host) else {
            Issue.record("the file was not rejected")
            return
        }
    }
}
