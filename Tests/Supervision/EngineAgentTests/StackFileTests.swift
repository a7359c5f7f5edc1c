import DependencyEngine
import Testing

@testable import EngineAgent

@Suite struct StackFileTests {
    @discardableResult
    private func read(_ text: String) throws -> [ProgramPlugin] {
        let entries = try ProgramFiles.read(Array(text.utf8), path: "stack", directory: "/")
        let set = try ProgramSet(entries, workers: Set(entries.map(\.name)), stack: Stack())
        for entry in entries { _ = try set.manifold(for: entry, in: Engine()) }
        return entries.map(\.declaration)
    }

    @Test("the type of a key decides what a scalar means, and anchors supply defaults")
    func scalars() throws {
        let programs = try self.read(
            "x-all: &all {job: yes, stop-seconds: 5}\na: {stop-seconds: 7, <<: *all, command: [true, 1.10], environment: {A: no, B: 010}}\nb: true"
        )
        #expect(programs.map(\.command) == [.words(["true", "1.10"]), .line("true")])
        #expect(programs[0].job && programs[0].stopSeconds == 7 && programs[0].environment == ["A": "no", "B": "010"])
    }

    @Test(
        "an error names the line and the remedy",
        arguments: [
            ("a: x\nb: echo a: b", "in quotes"), ("a: x\na: y", "rename one"), ("a: x\nb: *c", "define it"),
            ("a: x\n---\nb: y", "remove the line"),
            ("a:\n  comand: x", "such as command"), ("a:\n  job: 7\n  command: x", "true or false"),
            ("a: x\nb: ! grep x", "in quotes"),
            ("a:\n  hand-over: true\n  command: x", #"requires a "priority""#),
            ("a: {command: x, lease: l}\nb: {command: x, lease: l, after: a}", "remove the key"),
            ("a: {command: x, manual: true}\nb: {command: x, needs: a}", "both programs manual"),
        ]
    )
    func errors(text: String, remedy: String) {
        let message = #expect(throws: ConfigurationError.self) { try self.read(text) }?.description ?? ""
        #expect(message.hasPrefix("stack:2: ") && message.contains(remedy), "\(message)")
    }

    @Test("the depth, the expansion of aliases and the number of programs are limited", arguments: [0, 1])
    func limits(excess: Int) {
        let depth = YAMLDocument.deepestLevel + excess
        let texts = [
            "x-a: " + String(repeating: "[", count: depth) + String(repeating: "]", count: depth),
            "x-a: [&a " + String(repeating: "x", count: 64 << 10) + String(repeating: ", *a", count: 30 + excess) + "]",
            (1...256 + excess).map { "p\($0): x\n" }.joined(),
        ]
        for text in texts { #expect(((try? self.read(text)) != nil) == (excess == 0)) }
    }
}
