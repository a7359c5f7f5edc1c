import FoundationEssentials
import Testing

/// Runs the files in `Scenarios`. A heading begins a scenario, and `>` a command; see `Scenario`. The indented lines
/// are the expected output.
///
/// With `HOLDFAST_REWRITE=1`, the test writes the actual output into the files, so that you can review it with
/// `git diff`.
@Test(
    "guarantees 3 and 5: flow control behaves as the scenarios describe",
    arguments: ["admission", "outbox", "retries"]
)
func scenarios(name: String) throws {
    let file = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "Scenarios/\(name).txt")
    let expected = try String(contentsOf: file, encoding: .utf8).split(
        separator: "\n",
        omittingEmptySubsequences: false
    ).map(String.init)
    var scenario = try Scenario()
    var actual: [String] = []
    for line in expected where !line.hasPrefix(" ") {
        actual.append(line)
        if line.hasPrefix("# ") { scenario = try Scenario() }
        if line.hasPrefix("> ") {
            actual += try scenario.run(line.split(separator: " ").dropFirst().map(String.init)).map { "    " + $0 }
        }
    }
    if ProcessInfo.processInfo.environment["HOLDFAST_REWRITE"] != nil {
        return try Data(actual.joined(separator: "\n").utf8).write(to: file)
    }
    for (number, (found, wanted)) in zip(1..., zip(actual, expected)) {
        try #require(found == wanted, "\(name).txt:\(number)")
    }
}
