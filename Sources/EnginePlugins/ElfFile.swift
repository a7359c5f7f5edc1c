import Glibc
import HoldfastCElf
import HoldfastUtilities

/// An object file that libelf reads without loading it. Use it from one thread.
final class ElfFile {
    struct Symbol {
        let name: String
        fileprivate let entry: GElf_Sym

        var isDefined: Bool { self.entry.st_shndx != SHN_UNDEF }
    }

    /// Symbol and library names are truncated to this many bytes, so that a damaged table cannot occupy much memory.
    /// All names that the plugin loader looks for are shorter.
    private static let longestName = 64

    private let handle: OpaquePointer
    private var header = GElf_Ehdr()

    /// - Parameter descriptor: must stay open while this object is used.
    init(descriptor: Int32) throws(SharedObjectError) {
        elf_version(UInt32(EV_CURRENT))
        guard let handle = elf_begin(descriptor, ELF_C_READ, nil) else {
            throw .notAPlugin("it is damaged (\(String(cString: elf_errmsg(-1))))")
        }
        self.handle = handle
        guard gelf_getehdr(handle, &self.header) != nil else { throw .notAPlugin("it is not an ELF file") }
        var status = stat()
        guard fstat(descriptor, &status) == 0, let size = UInt64(exactly: status.st_size),
            elf_nextscn(handle, nil) != nil,
            self.segments.allSatisfy({ $0.p_offset <= size && $0.p_filesz <= size - $0.p_offset })
        else { throw .notAPlugin("it is incomplete") }
    }

    deinit { elf_end(self.handle) }

    var isSharedObject: Bool { self.header.e_type == ET_DYN }

    /// The number of bytes from the base address of the loaded object to the end of its content.
    var loadedSize: UInt { UInt(self.segments.map { $0.p_vaddr &+ $0.p_filesz }.max() ?? 0) }

    /// The symbols that the file exports or imports.
    var dynamicSymbols: [Symbol] {
        guard let (header, data) = self.sections(ofType: SHT_DYNSYM).first else { return [] }
        return Self.entries(GElf_Sym()) { gelf_getsym(data, $0, $1) }.map {
            Symbol(name: self.name(at: UInt64($0.st_name), for: header), entry: $0)
        }
    }

    /// The file names of the libraries that the file needs.
    var libraries: [String] {
        guard let (header, data) = self.sections(ofType: SHT_DYNAMIC).first else { return [] }
        return Self.entries(GElf_Dyn()) { gelf_getdyn(data, $0, $1) }.filter { $0.d_tag == DT_NEEDED }.map {
            self.name(at: $0.d_un.d_val, for: header)
        }
    }

    /// The build id that the linker has written into the file, in hexadecimal.
    var buildID: String? {
        for (_, data) in self.sections(ofType: SHT_NOTE) {
            let bytes = UnsafeRawBufferPointer(start: data.pointee.d_buf, count: data.pointee.d_size)
            var (note, offset, name, content) = (GElf_Nhdr(), 0, 0, 0)
            while case let next = gelf_getnote(data, offset, &note, &name, &content), next > 0 {
                offset = next
                guard note.n_type == NT_GNU_BUILD_ID, bytes[name...].starts(with: "GNU\0".utf8) else { continue }
                return Hexadecimal.text(bytes[content...].prefix(Int(note.n_descsz)))
            }
        }
        return nil
    }

    /// The first `limit` bytes of a symbol's value. Empty if the file does not contain them.
    func value(of symbol: Symbol, limit: Int) -> [UInt8] {
        guard let (header, data) = self.read(elf_getscn(self.handle, Int(symbol.entry.st_shndx))),
            let start = data.pointee.d_buf
        else { return [] }
        let bytes = UnsafeRawBufferPointer(start: start, count: data.pointee.d_size)
        let offset = Int(clamping: symbol.entry.st_value &- header.sh_addr)
        return Array(bytes.dropFirst(offset).prefix(min(Int(clamping: symbol.entry.st_size), limit)))
    }

    private var segments: [GElf_Phdr] { Self.entries(GElf_Phdr()) { gelf_getphdr(self.handle, $0, $1) } }

    private func sections(ofType type: Int32) -> [(GElf_Shdr, UnsafeMutablePointer<Elf_Data>)] {
        guard let first = elf_nextscn(self.handle, nil) else { return [] }
        return sequence(first: first) { elf_nextscn(self.handle, $0) }.compactMap { self.read($0, ifOfType: type) }
    }

    private func read(_ section: OpaquePointer?, ifOfType type: Int32? = nil) -> (
        GElf_Shdr, UnsafeMutablePointer<Elf_Data>
    )? {
        var header = GElf_Shdr()
        guard gelf_getshdr(section, &header) != nil, type.map({ header.sh_type == $0 }) ?? true else { return nil }
        return elf_getdata(section, nil).map { (header, $0) }
    }

    private func name(at offset: UInt64, for section: GElf_Shdr) -> String {
        guard let start = elf_strptr(self.handle, Int(section.sh_link), Int(clamping: offset)) else { return "" }
        return String(
            decoding: UnsafeRawBufferPointer(start: start, count: strnlen(start, Self.longestName)),
            as: UTF8.self
        )
    }

    /// Reads the entries of a table, until `read` returns nil for an index.
    private static func entries<Entry>(
        _ empty: Entry,
        _ read: (Int32, UnsafeMutablePointer<Entry>) -> UnsafeMutablePointer<Entry>?
    ) -> [Entry] {
        var (entries, entry) = ([Entry](), empty)
        while read(Int32(entries.count), &entry) != nil { entries.append(entry) }
        return entries
    }
}
