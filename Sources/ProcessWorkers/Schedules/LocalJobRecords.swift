import FoundationEssentials
import Glibc
package import HoldfastExternalPrograms
import HoldfastUtilities

/// Keeps the records of jobs without a lease in the agent's state directory, or in memory. Only one agent uses that
/// directory, so a write needs no check of the version. Its methods block.
package struct LocalJobRecords: JobRecordStore {
    private let directory: String?
    private let memory: Locked<[String: String]> = .init([:])

    package init(directory: String?) { self.directory = directory }

    private func file(of name: String) -> URL? {
        self.directory.map { URL(filePath: "\($0)/job-\(name.replacing("/", with: "%2F")).json") }
    }

    package func readRecord(_ name: String) throws -> VersionedText? {
        guard let file: URL = self.file(of: name) else {
            return self.memory.withLock { $0[name] }.map { VersionedText($0, version: "") }
        }
        guard !isMissing(path: file.path) else { return nil }
        return VersionedText(String(decoding: try Data(contentsOf: file), as: UTF8.self), version: "")
    }

    package func writeRecord(_ text: String, to name: String, replacing version: String?) throws -> Bool {
        guard let directory: String = self.directory, let file: URL = self.file(of: name) else {
            self.memory.withLock { $0[name] = text }
            return true
        }
        try Data(text.utf8).write(to: file, options: .atomic)
        try synchronize(directory)
        return true
    }
}
