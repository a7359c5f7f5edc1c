import Foundation
import HoldfastTestSupport
import Logging
import Testing

@testable import EnginePlugins

@Suite struct PluginLoaderTests {
    private static let stamp = PluginStamp(engine: "1.2.3", toolchain: "6.3.1", build: "abcd")
    /// The C source of a plugin's entry point. The loader's checks of the file accept it, but loading then fails,
    /// because it imports a symbol that does not exist.
    private static let entry = """
        extern void *missing(void) __asm__("$s13EnginePlugins7missing");
        void *holdfast_plugin_entry(void) { return missing(); }
        """

    private static func stamped(_ stamp: PluginStamp = Self.stamp) -> String {
        "const char holdfast_plugin_stamp[] = \"\(stamp.text)\";"
    }

    /// Compiles a shared object that needs an empty library with the name `library`.
    private func compile(_ source: String, library: String = "libother.so") async throws -> [UInt8] {
        let folder = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString).path
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try source.write(toFile: "\(folder)/a.c", atomically: true, encoding: .utf8)
        let clang = ["clang", "-shared", "-fPIC", "-Wl,--no-as-needed", "-o"]
        try await runSuccessfully(clang + ["\(folder)/empty.so", "-Wl,-soname,\(library)", "-xc", "/dev/null"])
        try await runSuccessfully(clang + ["\(folder)/a.so", "\(folder)/a.c", "\(folder)/empty.so"])
        return Array(try Data(contentsOf: URL(filePath: "\(folder)/a.so")))
    }

    private func rejection(of bytes: some Sequence<UInt8>) -> SharedObjectError? {
        let loader = PluginLoader(host: PluginHost(stamp: Self.stamp), logger: Logger(label: "test"))
        return #expect(throws: SharedObjectError.self) { _ = try loader.load(Array(bytes), named: "a.so", checksum: 0) }
    }

    @Test("a plugin for this program reaches the dynamic loader, whose error is reported")
    func notLoaded() async throws {
        let plugin = try await self.compile(Self.stamped() + Self.entry)
        #expect(self.rejection(of: plugin)?.problem.hasPrefix("cannot be loaded (libother.so") == true)
    }

    @Test(
        "a plugin is rejected if it does not fit this program",
        arguments: [
            (Self.entry, SharedObjectError.noStamp),
            (Self.stamped(), .noEntry),
            (
                Self.stamped(.init(engine: "0.9", toolchain: "6.2", build: "1")),
                .otherEngine(built: "0.9", here: "1.2.3")
            ),
            (
                Self.stamped(.init(engine: "1.2.3", toolchain: "6.2", build: "1")),
                .otherToolchain(built: "6.2", here: "6.3.1")
            ),
            (
                Self.stamped(.init(engine: "1.2.3", toolchain: "6.3.1", build: "1")),
                .otherBuild(built: "1", here: "abcd")
            ),
            (Self.stamped(.init(engine: "1", toolchain: "6", build: String(repeating: "1", count: 512))), .noStamp),
            ("int engine __asm__(\"\(EngineSymbols.engineDescriptor)\") = 1;", .ownEngine(in: nil)),
            (Self.stamped() + "void holdfast_plugin_entry(void) {}", .ownEngine(in: nil)),
        ]
    )
    func misfit(source: String, expected: SharedObjectError) async throws {
        #expect(self.rejection(of: try await self.compile(source)) == expected)
    }

    @Test("a plugin that needs the engine as a library is rejected")
    func library() async throws {
        let plugin = try await self.compile(Self.stamped() + Self.entry, library: "libDependencyEngine.so")
        #expect(self.rejection(of: plugin) == .ownEngine(in: "libDependencyEngine.so"))
    }

    @Test("another kind of file and an incomplete copy are rejected")
    func incomplete() async throws {
        #expect(self.rejection(of: "#!/bin/sh\n".utf8) == .notAPlugin("it is not an ELF file"))
        let plugin = try await self.compile(Self.stamped() + Self.entry)
        for length in stride(from: 0, to: plugin.count, by: 97) {
            #expect(self.rejection(of: plugin.prefix(length))?.problem.hasPrefix("cannot be used") == true)
        }
    }
}
