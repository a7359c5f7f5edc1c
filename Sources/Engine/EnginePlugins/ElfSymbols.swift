/// The dynamic symbols of an object file, and the libraries that it needs.
struct ElfSymbols {
    struct Symbol {
        /// The name without the final zero byte.
        let name: ArraySlice<UInt8>
        let isDefined: Bool
        /// The address in the loaded object.
        let address: UInt64
        let size: UInt64
    }

    /// The file names of the libraries that the object file needs.
    let libraries: [String]
    private let table: [UInt8]
    private let strings: [UInt8]

    init(of image: ElfImage) throws(ElfError) {
        let dynamic = try Self.dynamicSection(of: image)
        guard let strings = dynamic.first(Self.stringTable), let size = dynamic.first(Self.stringSize),
            let table = dynamic.first(Self.symbolTable)
        else { throw ElfError("it has no dynamic symbols") }
        guard size <= Self.largestTable else { throw ElfError("its table of names is too large") }
        if let entry = dynamic.first(Self.symbolEntry), entry != UInt64(Self.symbolSize) {
            throw ElfError("its symbols do not have the usual size")
        }
        self.strings = try image.read(at: strings, size)
        let count = try Self.symbolCount(in: image, dynamic, table)
        self.table = try image.read(at: table, count * UInt64(Self.symbolSize))
        var libraries: [String] = []
        for entry in dynamic.entries where entry.tag == Self.needed {
            libraries.append(String(decoding: try Self.name(at: entry.value, in: self.strings), as: UTF8.self))
        }
        self.libraries = libraries
    }

    func forEach(_ body: (Symbol) -> Void) throws(ElfError) {
        var scanned = 0
        for entry in stride(from: 0, to: self.table.count, by: Self.symbolSize) {
            let name = try Self.name(at: UInt64(self.table.number(at: entry, as: UInt32.self)), in: self.strings)
            if name.isEmpty { continue }
            // In a malicious file, all symbols could share one very long name, and reading them would take too long.
            scanned += name.count
            guard scanned <= Self.mostNameBytes else { throw ElfError("its names are too long") }
            body(
                Symbol(
                    name: name,
                    isDefined: self.table.number(at: entry + 6, as: UInt16.self) != 0,
                    address: self.table.number(at: entry + 8, as: UInt64.self),
                    size: self.table.number(at: entry + 16, as: UInt64.self)
                )
            )
        }
    }

    private static func name(at offset: UInt64, in strings: [UInt8]) throws(ElfError) -> ArraySlice<UInt8> {
        guard offset < UInt64(strings.count) else { throw ElfError("a name is outside its table") }
        let rest = strings[Int(offset)...]
        guard let end = rest.firstIndex(of: 0) else { throw ElfError("its last name does not end") }
        return rest[..<end]
    }

    // MARK: Tables

    /// The dynamic section. Its entries contain, for example, the addresses of the symbol table and of its hash table.
    private struct DynamicSection {
        var entries: [(tag: UInt64, value: UInt64)] = []

        func first(_ tag: UInt64) -> UInt64? { self.entries.first { $0.tag == tag }?.value }
    }

    private static func dynamicSection(of image: ElfImage) throws(ElfError) -> DynamicSection {
        guard let segment = image.segments.first(where: { $0.type == ElfImage.dynamic }) else {
            throw ElfError("it cannot be loaded, because it has no dynamic section")
        }
        guard segment.fileSize <= 1 << 20 else { throw ElfError("its dynamic section is too large") }
        let bytes = try image.bytes.read(segment.offset, segment.fileSize)
        var dynamic = DynamicSection()
        for entry in stride(from: 0, to: bytes.count - bytes.count % 16, by: 16) {
            let tag = bytes.number(at: entry, as: UInt64.self)
            if tag == 0 { break }
            dynamic.entries.append((tag, bytes.number(at: entry + 8, as: UInt64.self)))
        }
        return dynamic
    }

    /// Returns the number of symbols. The symbol table does not say how long it is, so the number comes from a hash
    /// table.
    private static func symbolCount(
        in image: ElfImage,
        _ dynamic: DynamicSection,
        _ table: UInt64
    ) throws(ElfError) -> UInt64 {
        let most = min(try image.location(of: table).available, largestTable) / UInt64(self.symbolSize)
        let count: UInt64
        if let hash = dynamic.first(self.hash) {
            count = UInt64(try image.read(at: hash, 8).number(at: 4, as: UInt32.self))
        } else if let hash = dynamic.first(self.gnuHash) {
            count = try self.symbolCount(inGNUHash: hash, of: image)
        } else {
            throw ElfError("it has no hash table for its symbols")
        }
        guard count <= most else { throw ElfError("it has fewer symbols than its hash table says") }
        return count
    }

    /// Returns the number of symbols. A GNU hash table does not contain this number, but it can be calculated.
    ///
    /// The symbols are divided into chains, which follow one after the other in the symbol table. The hash table
    /// contains the index of the first symbol of each chain. So this method looks for the chain that begins last, and
    /// then for its end. The lowest bit of an entry marks the end of a chain.
    private static func symbolCount(inGNUHash address: UInt64, of image: ElfImage) throws(ElfError) -> UInt64 {
        let header = try image.read(at: address, 16)
        let bucketCount = UInt64(header.number(at: 0, as: UInt32.self))
        let firstSymbol = UInt64(header.number(at: 4, as: UInt32.self))
        let filterWords = UInt64(header.number(at: 8, as: UInt32.self))
        // The products cannot overflow, because the numbers from the header have only 32 bits.
        let (buckets, overflow) = address.addingReportingOverflow(16 + filterWords * 8)
        guard !overflow, bucketCount * 4 <= self.largestTable else { throw ElfError("its hash table is not valid") }
        let bytes = try image.read(at: buckets, bucketCount * 4)
        let last =
            stride(from: 0, to: bytes.count, by: 4).map { UInt64(bytes.number(at: $0, as: UInt32.self)) }.max() ?? 0
        guard last >= firstSymbol, last > 0 else { return firstSymbol }
        let (chain, chainOverflow) = buckets.addingReportingOverflow(bucketCount * 4 + (last - firstSymbol) * 4)
        guard !chainOverflow else { throw ElfError("its hash table is not valid") }
        let available = min(try image.location(of: chain).available, self.largestTable) / 4 * 4
        let rest = try image.read(at: chain, available)
        for entry in stride(from: 0, to: rest.count, by: 4) where rest[entry] & 1 == 1 {
            return last + UInt64(entry / 4) + 1
        }
        throw ElfError("its hash table does not end")
    }

    private static let symbolSize = 24
    /// The maximum size of a table, in bytes. It limits the memory that a malicious file can occupy. The tables of real
    /// plugins are much smaller.
    private static let largestTable: UInt64 = 64 << 20
    private static let mostNameBytes = 256 << 20
    private static let needed: UInt64 = 1
    private static let hash: UInt64 = 4
    private static let stringTable: UInt64 = 5
    private static let symbolTable: UInt64 = 6
    private static let stringSize: UInt64 = 10
    private static let symbolEntry: UInt64 = 11
    private static let gnuHash: UInt64 = 0x6FFF_FEF5
}
