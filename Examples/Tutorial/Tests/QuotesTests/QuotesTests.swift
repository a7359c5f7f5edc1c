import DependencyEngine
import DependencyEngineTesting
import Foundation
import Testing

@testable import Quotes

@Suite(.timeLimit(.minutes(1))) struct QuotesTests {
    @Test("a missing file of quotes keeps the server down, and the explanation says so")
    func missingQuotes() async throws {
        let folder = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString)
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        let quotes = folder.appending(path: "quotes.txt").path
        let settings = folder.appending(path: "settings.txt").path
        try Data("port=0\nquotes=\(quotes)\n".utf8).write(to: URL(filePath: settings))

        let (clock, graph) = (ManualClock(), Graph([.settings(file: settings), .quotes, .server]))
        try await withEngine(graph, clock: clock, failing: ["quotes"]) { engine in
            try await until(engine) { $0["quotes"]?.state == .backingOff }
            #expect(try await engine.why("server").rootCauses.first?.name == "quotes")

            try Data("Well begun is half done.\n".utf8).write(to: URL(filePath: quotes))
            clock.advance(by: .seconds(2))
            try await engine.ready("server")
        }
    }
}
