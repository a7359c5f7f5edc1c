import Foundation
import HoldfastController
import HoldfastTestSupport
import Testing

/// Builds plugins for a test cluster, with the same scripts that authors of plugins use.
struct PluginWorkshop {
    let directory: String
    private let sdk: String
    private let root = Project.root.path

    init(_ cluster: TestCluster) throws {
        self.directory = "\(cluster.directory)/plugins"
        self.sdk = "\(cluster.directory)/sdk"
        try FileManager.default.createDirectory(
            atPath: self.directory,
            withIntermediateDirectories: false,
            attributes: [.posixPermissions: 0o755]
        )
        for controller in cluster.controllers {
            try cluster.configure(controller.id, ["plugin-directory": "../plugins"])
        }
    }

    func makeSDK() async throws {
        try await runSuccessfully(["\(self.root)/Scripts/plugin-sdk", "--build", Self.build, "--output", self.sdk])
    }

    func buildTemplate(named name: String = "LeaseCount", linking objects: [String] = []) async throws {
        try await runSuccessfully(
            [
                "\(self.root)/Examples/PluginTemplate/build", "--sdk", self.sdk, "--name", name,
                "--sources", "LeaseCount", "--output", self.directory, "--debug", "--",
            ] + objects
        )
    }

    /// Builds a plugin whose `graph` function throws an error with this text.
    func buildThrowing(named name: String, _ text: String) async throws {
        let template = URL(fileURLWithPath: self.sdk).deletingLastPathComponent().appendingPathComponent("thrower").path
        try FileManager.default.copyItem(atPath: "\(self.root)/Examples/PluginTemplate", toPath: template)
        let source = """
            import DependencyEngine

            struct Problem: Error, CustomStringConvertible { var description: String { "\(text)" } }

            enum Plugin: EnginePlugin {
                static func graph(_ settings: Setting<NoSettings>) throws -> Graph { throw Problem() }
            }
            """
        try source.write(toFile: "\(template)/Sources/Plugin.swift", atomically: true, encoding: .utf8)
        try await runSuccessfully([
            "\(template)/build", "--sdk", self.sdk, "--name", name, "--output", self.directory, "--debug",
        ])
    }

    func replaceStamp(from mark: String, with text: String) throws {
        let file = "\(self.sdk)/stamp.c"
        let old = try String(contentsOfFile: file, encoding: .utf8)
        let start = try #require(old.range(of: mark)).lowerBound
        try "\(old[..<start])\(text)\";\n".write(toFile: file, atomically: true, encoding: .utf8)
    }

    /// Builds a plugin that contains its own copy of the engine. The agent must reject such a plugin.
    func buildWithOwnEngine(named name: String) async throws {
        // Find the engine's object files in the list of files that were linked into `holdfastd`. Do not search the
        // build folder, because it can still contain object files of deleted source files.
        let list = try String(contentsOfFile: "\(Self.build)/holdfastd.product/Objects.LinkFileList", encoding: .utf8)
        let objects = list.split(separator: "\n").filter { $0.contains("/DependencyEngine.build/") }
        try #require(!objects.isEmpty)
        try await self.buildTemplate(named: name, linking: objects.map { $0.replacing("'", with: "").description })
    }

    private static var build: String { program("holdfastd").deletingLastPathComponent().path }
}
