import FoundationEssentials
import Glibc

// Reads the files below `/proc` that describe one process. A read can fail although the process still exists.

/// The file `status` of a process. It is empty if it cannot be read.
struct ProcessStatus {
    /// The numbers of capabilities(7).
    enum Capability: Int {
        case kill = 5
        case setUser = 7
    }

    private let bytes: [UInt8]

    init(of process: String) {
        let lines = contents(ofProcFile: "\(process)/status") ?? []
        self.bytes = [UInt8(ascii: "\n")] + lines + [0]
    }

    func signals(_ key: String) -> SignalSet { SignalSet(hexadecimal: self[key].first) }

    func has(_ capability: Capability) -> Bool {
        let capabilities = self["CapEff"].first.flatMap { UInt64($0, radix: 16) } ?? 0
        return capabilities >> capability.rawValue & 1 == 1
    }

    /// Returns the values in the line with this key.
    subscript(key: String) -> [String] {
        self.bytes.withUnsafeBytes { bytes in
            guard let text = bytes.bindMemory(to: CChar.self).baseAddress, let line = strstr(text, "\n\(key):\t") else {
                return []
            }
            let values = line + key.utf8.count + 3
            return UnsafeRawBufferPointer(start: values, count: Int(strcspn(values, "\n")))
                .split(separator: UInt8(ascii: "\t")).map { String(decoding: $0, as: UTF8.self) }
        }
    }
}

/// A thread, by the names of its folders.
struct ProcessThread {
    let process: String
    let id: String

    /// Reads the folders of the thread's children. Nil if that fails.
    var children: [String]? {
        contents(ofProcFile: "\(self.process)/task/\(self.id)/children")?.split(separator: UInt8(ascii: " "))
            .map { String(decoding: $0, as: UTF8.self) }
    }
}

/// The standard input and the ignored signals of a process, which its children inherit unless a shell changes them.
struct Inheritance {
    let input: String?
    /// Whether standard input is /dev/null, opened only for reading, as a shell opens it.
    let readsOnlyNull: Bool
    private let ignored: SignalSet

    init(of process: String, _ status: ProcessStatus) {
        let path = "/proc/\(process)/fd/0"
        let input = try? FileManager.default.destinationOfSymbolicLink(atPath: path)
        // The permissions of the link show how the file was opened.
        var link = stat()
        self.readsOnlyNull = input == "/dev/null" && lstat(path, &link) == 0 && link.st_mode & S_IWUSR == 0
        self.input = input
        self.ignored = status.signals("SigIgn")
    }

    func looksLikeJob(ignoring signal: Int32) -> Bool { self.input == "/dev/null" && self.ignored.contains(signal) }
}

/// Returns the contents of a file below `/proc`, or nil if it cannot be read to its end.
func contents(ofProcFile path: String) -> [UInt8]? {
    let descriptor = open("/proc/\(path)", O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return nil }
    defer { close(descriptor) }
    return withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 4_096) { buffer -> [UInt8]? in
        var bytes: [UInt8] = []
        while true {
            let count = read(descriptor, buffer.baseAddress, buffer.count)
            if count == 0 { return bytes }
            if count > 0 { bytes += buffer[..<count] } else if errno != EINTR { return nil }
        }
    }
}
