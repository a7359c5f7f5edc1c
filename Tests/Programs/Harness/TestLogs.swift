import Foundation
import HoldfastTestSupport
import Testing

/// Keeps the logs of a test's processes in `.build-logs`, under the name of the test. `make test` deletes them if the
/// tests pass.
struct TestLogs {
    private let folder: URL

    /// Creates a `TestLogs` for the current test. Call this in the test's own task, because it reads the test's name
    /// from `Test.current`.
    init() {
        let test = Test.current?.id.nameComponents.joined(separator: ".").prefix { $0 != "(" } ?? "unknown"
        self.folder = Project.root.appending(path: ".build-logs/\(test)/\(UUID().uuidString.prefix(8))")
    }

    /// Copies the logs from a test's directory, and then deletes that directory.
    func keepLogsAndRemove(_ directory: String) {
        let files = FileManager.default
        for path in (try? files.subpathsOfDirectory(atPath: directory)) ?? []
        where path.hasSuffix("log") || path == "output" {
            let source = "\(directory)/\(path)"
            guard (try? files.attributesOfItem(atPath: source))?[.type] as? FileAttributeType == .typeRegular else {
                continue
            }
            try? files.createDirectory(at: self.folder, withIntermediateDirectories: true)
            try? files.copyItem(atPath: source, toPath: "\(self.folder.path)/\(path.replacing("/", with: "-"))")
        }
        try? files.removeItem(atPath: directory)
    }
}
