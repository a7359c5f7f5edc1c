import Foundation
import Testing

@testable import EngineAgent

@Suite struct PluginDirectoryTests {

    @Test("a missing or unsafe directory is rejected, and the error says what to do")
    func directories() throws {
        let folder = try PluginFolder()
        #expect(throws: PluginDirectoryError.missing(path: "\(folder.path)/none")) {
            try PluginDirectory(path: "\(folder.path)/none").resolved().list()
        }
        try folder.write("file", [])
        #expect(throws: PluginDirectoryError.notADirectory(path: "\(folder.path)/file")) {
            try PluginDirectory(path: "\(folder.path)/file").resolved().list()
        }
        for mode in [0o777, 0o775] {
            chmod(folder.path, mode_t(mode))
            let error = #expect(throws: PluginDirectoryError.self) { try folder.directory.resolved().list() }
            #expect(error?.description.contains("chmod go-w \(folder.path)") == true)
        }
    }

    @Test(
        "a directory with an unsafe parent is rejected, unless the parent has the sticky bit"
    )
    func directoriesAbove() throws {
        let folder = try PluginFolder()
        let inner = "\(folder.path)/inner/plugins"
        try FileManager.default.createDirectory(atPath: inner, withIntermediateDirectories: true)
        try FileManager.default.createSymbolicLink(atPath: "\(folder.path)/link", withDestinationPath: inner)
        for path in [inner, "\(folder.path)/link", "\(inner)/../plugins"] {
            chmod(folder.path, 0o755)
            #expect(try PluginDirectory(path: path).resolved().list().isEmpty)
            // In a directory with the sticky bit, users can add files, but cannot replace the files of other users.
            chmod(folder.path, 0o1777)
            #expect(try PluginDirectory(path: path).resolved().list().isEmpty)
            chmod(folder.path, 0o777)
            #expect(
                throws: PluginDirectoryError.writableByOthers(path: folder.path, "is writable by all users")
            ) {
                try PluginDirectory(path: path).resolved().list()
            }
        }
    }

    @Test("a directory lists its files ending in .so by name, up to a limit")
    func names() throws {
        let folder = try PluginFolder()
        for name in ["b.so", "a.so", ".hidden.so", "read.me", "so"] { try folder.write(name, []) }
        #expect(try folder.directory.resolved().list() == ["a.so", "b.so"])
        for index in 0..<PluginDirectory.largestCount { try folder.write("\(index).so", []) }
        #expect(throws: PluginDirectoryError.tooMany(path: folder.path, limit: PluginDirectory.largestCount)) {
            try folder.directory.resolved().list()
        }
    }

    @Test(
        "unsafe and unsuitable files are rejected, and do not affect the others"
    )
    func files() throws {
        let folder = try PluginFolder()
        try folder.write("a.so", [1, 2, 3])
        try folder.write("b.so", [], mode: 0o666)
        try FileManager.default.createSymbolicLink(atPath: "\(folder.path)/c.so", withDestinationPath: "a.so")
        try FileManager.default.createDirectory(atPath: "\(folder.path)/d.so", withIntermediateDirectories: false)
        try folder.write("e.so", [])
        truncate("\(folder.path)/e.so", PluginFile.largestSize + 1)
        mkfifo("\(folder.path)/f.so", 0o600)
        let rejections = try folder.directory.list().compactMap { name -> PluginRejection? in
            do throws(PluginRejection) { _ = try PluginFile(name, in: folder.directory) } catch { return error }
            return nil
        }
        #expect(rejections.map(\.plugin) == ["b.so", "d.so", "e.so", "f.so"])
        #expect(
            rejections.map(\.reason) == [
                .writableByOthers("is writable by all users"),
                .notAFile,
                .tooLarge(bytes: PluginFile.largestSize + 1, limit: PluginFile.largestSize), .notAFile,
            ]
        )
    }
}

/// A temporary directory for plugins. It is deleted when this object is deallocated.
private final class PluginFolder {
    let path: String
    var directory: PluginDirectory { PluginDirectory(path: self.path) }

    init() throws {
        self.path = NSTemporaryDirectory() + "plugins-\(UUID().uuidString)"
        try FileManager.default.createDirectory(
            atPath: self.path,
            withIntermediateDirectories: false,
            attributes: [.posixPermissions: 0o755]
        )
    }

    deinit {
        try? FileManager.default.removeItem(atPath: self.path)
    }

    func write(_ name: String, _ bytes: [UInt8], mode: Int = 0o644) throws {
        let path = "\(self.path)/\(name)"
        try Data(bytes).write(to: URL(fileURLWithPath: path))
        try FileManager.default.setAttributes([.posixPermissions: mode], ofItemAtPath: path)
    }
}
