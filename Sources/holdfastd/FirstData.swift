import FoundationEssentials
import Glibc
import HoldfastController
import HoldfastUtilities

/// Fills an empty data directory completely or not at all. The directory can be a mount point, so it cannot be replaced
/// by renaming another directory.
///
/// The methods block the calling thread.
struct FirstData {
    let directory: String

    /// The path of a staging folder. It holds a complete set of new files until `finish` has moved them into the data
    /// directory.
    private var complete: String { "\(self.directory)/first-data" }
    private var scratch: String { "\(self.complete).tmp" }

    /// Whether no controller has stored anything here. A damaged or unreadable directory does not count as empty.
    var isMissing: Bool {
        let paths = ["\(self.directory)/identity", self.complete, DataDirectory(path: self.directory).raftLog]
        return paths.allSatisfy {
            access($0, F_OK) != 0 && errno == ENOENT
        }
    }

    var isUnfinished: Bool { access(self.complete, F_OK) == 0 }

    /// - Parameter body: receives the path of a temporary folder, writes files below it, and returns the subfolder with
    ///   the new data.
    func write(_ body: (String) throws -> String) throws {
        try? FileManager.default.removeItem(atPath: self.scratch)
        let data = try body(self.scratch)
        try synchronize("\(data)/identity")
        try synchronize(data)
        try self.move(data, to: self.complete)
        try self.finish()
    }

    /// Completes a `write` that a crash has interrupted, if there is one.
    func finish() throws {
        guard let names = try? FileManager.default.contentsOfDirectory(atPath: self.complete) else { return }
        for name in names { try self.move("\(self.complete)/\(name)", to: "\(self.directory)/\(name)") }
        try? FileManager.default.removeItem(atPath: self.scratch)
        rmdir(self.complete)
    }

    private func move(_ source: String, to target: String) throws {
        guard rename(source, target) == 0 else {
            throw IdentityError(.inaccessible, "cannot create \(target): \(String(cString: strerror(errno)))")
        }
        try synchronize(self.directory)
    }
}
