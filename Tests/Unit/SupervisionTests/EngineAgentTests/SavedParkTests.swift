import DependencyEngine
import DependencyEngineTesting
import Foundation
import Logging
import Testing

@testable import EngineAgent

@Suite(.timeLimit(.minutes(1))) final class SavedParkTests {
    private let directory = URL.temporaryDirectory.appending(path: "holdfast-\(UUID())")

    init() throws { try FileManager.default.createDirectory(at: self.directory, withIntermediateDirectories: false) }

    deinit { try? FileManager.default.removeItem(at: self.directory) }

    /// Runs an agent on the state directory, and returns the workers that are parked after `body`.
    @discardableResult
    private func parked(isController: Bool = false, after body: (EngineControl) async throws -> Void = { _ in })
        async throws -> [String]
    {
        try await withEngine { engine in
            var control = EngineControl(engine)
            let logger = Logger(label: "test", factory: SwiftLogNoOpLogHandler.init)
            control.faults = await FaultHistory(directory: self.directory.path, engine: engine, logger: logger)
            control.savesOnlyQuarantinable = isController
            let idle = { (name: String) in Manifold(name) { ClosureWorker { await $0.stop.wait() } } }
            try await engine.install(
                ["web", "billing", "billing/mail", "north/db"].map(idle) + [idle("plugin").quarantinable()]
            )
            try await body(control)
            var parked: [String] = []
            for name in ["billing", "billing/mail", "north/db", "plugin", "web"] {
                try await until(engine) { [.ready, .parked].contains($0[name]?.state) }
                if await engine.report()[name]?.state == .parked { parked.append(name) }
            }
            return parked
        }
    }

    @Test("each park of an operator outlasts a restart, until the operator ends it")
    func restart() async throws {
        try await self.parked { _ = try await $0.apply(.park, to: ["billing", "north", "plugin"]) }
        #expect(try await self.parked() == ["billing", "north/db", "plugin"])
        try await self.parked { _ = try await $0.apply(.resume, to: ["billing", "north"]) }
        #expect(try await self.parked() == ["plugin"])
    }

    @Test("a controller saves only the parks of plugins")
    func controller() async throws {
        try await self.parked(isController: true) {
            _ = try await $0.apply(.park, to: ["billing", "north", "plugin"])
        }
        #expect(try await self.parked(isController: true) == ["plugin"])
    }

    @Test("a request with a wrong name changes nothing, and one that cannot be saved changes all its workers")
    func severalWorkers() async throws {
        let parked = try await self.parked { control in
            await #expect(throws: EngineError.self) { try await control.apply(.park, to: ["plugin", "wrong"]) }
            let file = self.directory.appending(path: "faults.json")
            try FileManager.default.createDirectory(at: file, withIntermediateDirectories: false)
            #expect(try await !control.apply(.park, to: ["billing", "web"]))
        }
        #expect(parked == ["billing", "web"])
    }

    @Test("if the file is damaged, only the quarantinable workers begin as parked")
    func damagedFile() async throws {
        try Data("{".utf8).write(to: self.directory.appending(path: "faults.json"))
        #expect(try await self.parked() == ["plugin"])
    }
}
