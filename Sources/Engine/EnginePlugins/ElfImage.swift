/// The bytes of an object file. They come from the file itself, from the memory of this process or from an array. Each
/// part is read only when it is needed.
struct ElfBytes {
    let count: Int
    private let copy: (Range<Int>) -> [UInt8]?

    /// Creates a reference to bytes that are read later.
    ///
    /// - Parameter copy: Returns the bytes in a range, or nil if they cannot be read. The range is always within
    ///   `0..<count`.
    init(count: Int, copy: @escaping (Range<Int>) -> [UInt8]?) {
        self.count = count
        self.copy = copy
    }

    init(_ bytes: [UInt8]) {
        self.init(count: bytes.count) { Array(bytes[$0]) }
    }

    /// Returns `length` bytes, starting at `offset`. Throws an error if the file ends earlier, or if the bytes cannot
    /// be read. `offset` and `length` can be any numbers, even if their sum is too large for a `UInt64`.
    func read(_ offset: UInt64, _ length: UInt64) throws(ElfError) -> [UInt8] {
        let (end, overflow) = offset.addingReportingOverflow(length)
        guard !overflow, let start = Int(exactly: offset), let end = Int(exactly: end), end <= self.count else {
            throw ElfError("it ends before byte \(overflow ? .max : end)")
        }
        guard let bytes = self.copy(start..<end), bytes.count == end - start else {
            throw ElfError("bytes \(start) to \(end) cannot be read")
        }
        return bytes
    }
}

/// Why a file is not a valid object file for this machine.
struct ElfError: Error, Hashable {
    let reason: String

    init(_ reason: String) {
        self.reason = reason
    }
}

extension [UInt8] {
    /// The little-endian number at `offset`. The caller must check that the bytes exist.
    func number<Number: FixedWidthInteger & UnsignedInteger>(at offset: Int, as _: Number.Type) -> Number {
        (0..<Number.bitWidth / 8).reversed().reduce(0) { $0 << 8 | Number(self[offset + $1]) }
    }
}

/// An object file (ELF) for this machine, which is examined without loading it.
///
/// All offsets and sizes are checked. So a damaged or malicious file causes an error, and does not crash the program.
struct ElfImage {
    struct Segment: Hashable {
        var type: UInt32
        var offset: UInt64
        var address: UInt64
        var fileSize: UInt64
    }

    let bytes: ElfBytes
    let isSharedObject: Bool
    let segments: [Segment]

    init(_ bytes: ElfBytes) throws(ElfError) {
        self.bytes = bytes
        guard bytes.count >= Self.headerSize else { throw ElfError("it is too short to be a shared object") }
        let header = try bytes.read(0, UInt64(Self.headerSize))
        guard header.starts(with: [0x7F, 0x45, 0x4C, 0x46]) else {
            throw ElfError("it is not an ELF file")
        }
        guard header[4] == 2, header[5] == 1 else { throw ElfError("it is not 64-bit little-endian") }
        let machine = header.number(at: 18, as: UInt16.self)
        guard machine == Self.machine else {
            throw ElfError("it is for machine \(machine), but this one is \(Self.machine)")
        }
        self.isSharedObject = header.number(at: 16, as: UInt16.self) == 3
        let tableOffset = header.number(at: 32, as: UInt64.self)
        let entrySize = header.number(at: 54, as: UInt16.self)
        let entryCount = header.number(at: 56, as: UInt16.self)
        guard entrySize == UInt16(Self.segmentSize), entryCount > 0, entryCount <= 512 else {
            throw ElfError("its table of segments is not valid")
        }
        let table = try bytes.read(tableOffset, UInt64(Self.segmentSize) * UInt64(entryCount))
        self.segments = stride(from: 0, to: table.count, by: Self.segmentSize).map { entry in
            Segment(
                type: table.number(at: entry, as: UInt32.self),
                offset: table.number(at: entry + 8, as: UInt64.self),
                address: table.number(at: entry + 16, as: UInt64.self),
                fileSize: table.number(at: entry + 32, as: UInt64.self)
            )
        }
    }

    /// Converts an address of the loaded object to an offset in the file. Also returns how many bytes can be read from
    /// there, up to the end of the segment or of the file.
    func location(of address: UInt64) throws(ElfError) -> (offset: UInt64, available: UInt64) {
        for segment in self.segments where segment.type == Self.load && address >= segment.address {
            let distance = address - segment.address
            guard distance < segment.fileSize else { continue }
            let (offset, overflow) = segment.offset.addingReportingOverflow(distance)
            guard !overflow, offset < UInt64(self.bytes.count) else { break }
            return (offset, min(segment.fileSize - distance, UInt64(self.bytes.count) - offset))
        }
        throw ElfError("address \(address) is not in it")
    }

    /// Returns `length` bytes at an address of the loaded object.
    func read(at address: UInt64, _ length: UInt64) throws(ElfError) -> [UInt8] {
        let location = try self.location(of: address)
        guard length <= location.available else { throw ElfError("the data at address \(address) is too short") }
        return try self.bytes.read(location.offset, length)
    }

    /// The build id that the linker has written into the file, in hexadecimal. Nil if none was found.
    func buildID() throws(ElfError) -> String? {
        for segment in self.segments where segment.type == Self.note && segment.fileSize <= 1 << 16 {
            let notes = try self.bytes.read(segment.offset, segment.fileSize)
            if let id = Self.buildID(in: notes) { return id }
        }
        return nil
    }

    private static func buildID(in notes: [UInt8]) -> String? {
        var note = 0
        while notes.count - note >= 12 {
            let nameSize = Int(notes.number(at: note, as: UInt32.self))
            let size = Int(notes.number(at: note + 4, as: UInt32.self))
            let type = notes.number(at: note + 8, as: UInt32.self)
            let content = note + 12 + (nameSize + 3) / 4 * 4
            guard content <= notes.count, size <= notes.count - content else { return nil }
            if type == 3, nameSize == 4, Array(notes[note + 12..<note + 16]) == Array("GNU\0".utf8) {
                return notes[content..<content + size].map { byte in
                    String(byte >> 4, radix: 16) + String(byte & 15, radix: 16)
                }.joined()
            }
            note = content + (size + 3) / 4 * 4
        }
        return nil
    }

    static let headerSize = 64
    static let segmentSize = 56
    static let load: UInt32 = 1
    static let dynamic: UInt32 = 2
    static let note: UInt32 = 4

    #if arch(x86_64)
        static let machine: UInt16 = 62
    #elseif arch(arm64)
        static let machine: UInt16 = 183
    #elseif arch(riscv64)
        static let machine: UInt16 = 243
    #else
        #error("the ELF number of this machine is missing here")
    #endif
}
