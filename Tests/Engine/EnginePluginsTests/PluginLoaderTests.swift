import DependencyEngine
import Foundation
import Logging
import Testing

@testable import EnginePlugins

@Suite struct PluginLoaderTests {
    private static func rejections(in folder: PluginFolder) throws -> [PluginRejection] {
        let loader = PluginLoader(host: ElfMaker.host, logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        return try folder.directory.list().compactMap { name in
            #expect(throws: PluginRejection.self) { _ = try loader.load(PluginFile(name, in: folder.directory)) }
        }
    }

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
        try folder.write("b.so", ElfMaker.plugin().bytes(), mode: 0o666)
        try FileManager.default.createSymbolicLink(atPath: "\(folder.path)/c.so", withDestinationPath: "a.so")
        try FileManager.default.createDirectory(atPath: "\(folder.path)/d.so", withIntermediateDirectories: false)
        try folder.write("e.so", [])
        truncate("\(folder.path)/e.so", PluginLoader.largestFile + 1)
        mkfifo("\(folder.path)/f.so", 0o600)
        let rejections = try Self.rejections(in: folder)
        #expect(rejections.map(\.plugin) == ["a.so", "b.so", "c.so", "d.so", "e.so", "f.so"])
        #expect(
            rejections.map(\.reason) == [
                .notAPlugin("it is too short to be a shared object"), .writableByOthers("is writable by all users"),
                .notAPlugin("it is too short to be a shared object"), .notAFile,
                .tooLarge(bytes: PluginLoader.largestFile + 1, limit: PluginLoader.largestFile), .notAFile,
            ]
        )
    }

    @Test("a rejection contains the error of the dynamic loader")
    func notLoaded() async throws {
        let folder = try PluginFolder()
        // Both files pass the inspection, but the dynamic loader cannot load them.
        try folder.write("a.so", ElfMaker.plugin().bytes())
        try await folder.compile("b.so", Self.source(entry: "return missing(request);"))
        let rejections = try Self.rejections(in: folder)
        #expect(rejections.count == 2)
        guard case .notLoaded(let why)? = rejections.last?.reason else {
            Issue.record("\(rejections)")
            return
        }
        #expect(why.contains("missing"))
    }

    @Test("a compiled shared object can be inspected")
    func inspected() async throws {
        let folder = try PluginFolder()
        var stamp = ElfMaker.host.stamp
        stamp.build = "0123"
        try await folder.compile("a.so", Self.source(stamp: stamp, entry: "return 0;"))
        try await folder.compile("b.so", "int nothing(void) { return 0; }")
        try await folder.compile("c.so", Self.source(entry: "return 0;"), ["-Wl,--hash-style=sysv"])
        let engine = "const char engine[] __asm__(\"\(EngineSymbols.engineDescriptor)\") = \"engine\";"
        try await folder.compile("d.so", Self.source(entry: "return 0;") + engine)
        let rejections = try Self.rejections(in: folder)
        #expect(
            rejections.map(\.reason) == [
                .otherBuild(built: "0123", here: "abcd"), .noStamp, .ownEngine(in: nil), .ownEngine(in: nil),
            ]
        )
    }

    /// The C source of a plugin. `entry` is the body of its entry function.
    private static func source(stamp: PluginStamp = ElfMaker.host.stamp, entry: String) -> String {
        """
        extern void *missing(const void *) __asm__("$s13EnginePlugins7missing");
        const char holdfast_plugin_stamp[] = "\(stamp.text)";
        void *holdfast_plugin_entry(const void *request) { \(entry) }

        """
    }
}
