/// Stores the names and the holders of all leases as UTF-8, in blocks of 32 KiB. So no lease needs a memory allocation
/// of its own. A copy shares the blocks with the original, and a later change copies only the changed block.
///
/// The name and the holder of a lease are stored together in a *cell*. It begins with the lengths of both texts, in two
/// bytes each. The texts follow. The size of a cell is a whole number of 64-bit words. A freed cell is reused for texts
/// that need the same number of words. A block without texts uses no memory.
struct LeaseTexts: Sendable {
    private static let wordsPerBlockBits = 12
    private static let largestCell = Self.words(LeaseLimits.nameBytes, LeaseLimits.nameBytes)

    private var blocks: ContiguousArray<ContiguousArray<UInt64>> = []
    /// The number of used cells in each block.
    private var usedCells: [Int] = []
    /// The position after the last cell. Positions are counted in words from the start of the first block.
    private var end = 0
    /// The positions of freed cells. Element n contains the cells that consist of n words.
    private var freeCells = [[UInt32]](repeating: [], count: Self.largestCell + 1)

    /// The memory that the blocks use, in bytes.
    var bytes: Int { self.blocks.reduce(0) { $0 + 8 * $1.count } }

    /// Stores the texts and returns the position of their cell. Each text may have at most `LeaseLimits.nameBytes`
    /// bytes.
    mutating func insert(_ name: UnsafeRawBufferPointer, holder: UnsafeRawBufferPointer) -> UInt32 {
        let words = Self.words(name.count, holder.count)
        let position = self.freeCells[words].popLast() ?? self.newCell(words)
        let (block, offset) = Self.split(position)
        if self.usedCells[block] == 0 {
            self.blocks[block] = ContiguousArray(repeating: 0, count: 1 << Self.wordsPerBlockBits)
        }
        self.usedCells[block] += 1
        self.blocks[block].withUnsafeMutableBytes { bytes in
            let cell = UnsafeMutableRawBufferPointer(rebasing: bytes[offset...])
            cell.storeBytes(of: UInt16(truncatingIfNeeded: name.count), as: UInt16.self)
            cell.storeBytes(of: UInt16(truncatingIfNeeded: holder.count), toByteOffset: 2, as: UInt16.self)
            UnsafeMutableRawBufferPointer(rebasing: cell[4...]).copyMemory(from: name)
            UnsafeMutableRawBufferPointer(rebasing: cell[(4 + name.count)...]).copyMemory(from: holder)
        }
        return position
    }

    /// Calls `body` with the name and the holder in the cell at `position`. The pointers are valid only during the
    /// call.
    @inline(__always)
    func withTexts<Value>(
        at position: UInt32,
        _ body: (_ name: UnsafeRawBufferPointer, _ holder: UnsafeRawBufferPointer) -> Value
    ) -> Value {
        let (block, offset) = Self.split(position)
        return self.blocks[block].withUnsafeBytes { bytes in
            let name = Int(bytes.load(fromByteOffset: offset, as: UInt16.self))
            let holder = Int(bytes.load(fromByteOffset: offset + 2, as: UInt16.self))
            let start = offset + 4
            return body(
                UnsafeRawBufferPointer(rebasing: bytes[start..<start + name]),
                UnsafeRawBufferPointer(rebasing: bytes[start + name..<start + name + holder])
            )
        }
    }

    mutating func remove(at position: UInt32) {
        let words = self.withTexts(at: position) { name, holder in Self.words(name.count, holder.count) }
        self.freeCells[words].append(position)
        let block = Self.split(position).block
        self.usedCells[block] -= 1
        if self.usedCells[block] == 0 { self.blocks[block] = [] }
    }

    /// Removes the lists of free cells from a copy that will only be read. If the copy and the original shared these
    /// lists, the next change to the original would first have to duplicate them.
    mutating func dropFreeCells() { self.freeCells = [] }

    private mutating func newCell(_ words: Int) -> UInt32 {
        let wordsPerBlock = 1 << Self.wordsPerBlockBits
        if self.end + words > self.blocks.count * wordsPerBlock {
            self.end = self.blocks.count * wordsPerBlock
            self.blocks.append([])
            self.usedCells.append(0)
        }
        defer { self.end += words }
        return UInt32(self.end)
    }

    private static func words(_ name: Int, _ holder: Int) -> Int { (4 + name + holder + 7) / 8 }

    /// The block that contains a position, and the offset within this block in bytes.
    @inline(__always)
    private static func split(_ position: UInt32) -> (block: Int, offset: Int) {
        (Int(position) >> Self.wordsPerBlockBits, (Int(position) & (1 << Self.wordsPerBlockBits - 1)) * 8)
    }
}
