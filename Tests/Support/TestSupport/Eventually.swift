import FoundationEssentials

/// Waits until `condition` returns true. Throws an error that describes the condition if it is still false after three
/// minutes.
///
/// Use this only if there is no event to wait for. The time limit is long, so that a test does not fail only because
/// the machine is slow.
///
/// - Parameter expectation: describes the condition, for example "the port is open". Without it, the error quotes the
///   line of source code that contains the call.
package func eventually(
    _ expectation: String? = nil,
    file: String = #filePath,
    line: Int = #line,
    _ condition: () async throws -> Bool
) async throws {
    let _: Bool = try await eventually(expectation, file: file, line: line) { try await condition() ? true : nil }
}

/// Waits until `result` returns a value, and returns that value. The parameters and the time limit are the same as for
/// the other `eventually`.
package func eventually<Value>(
    _ expectation: String? = nil,
    file: String = #filePath,
    line: Int = #line,
    _ result: () async throws -> Value?
) async throws -> Value {
    let deadline = ContinuousClock.now + .seconds(180)
    // Begin with short pauses, because most conditions become true within milliseconds.
    var pause = Duration.microseconds(100)
    while ContinuousClock.now < deadline {
        if let value = try await result() { return value }
        try await Task.sleep(for: pause)
        pause = min(pause * 2, .milliseconds(50))
    }
    let source = FileManager.default.contents(atPath: file).map { String(decoding: $0, as: UTF8.self) } ?? ""
    let lines = source.split(separator: "\n", omittingEmptySubsequences: false)
    throw TimedOut(expectation: expectation ?? "\(file):\(line): \(lines.dropFirst(line - 1).first ?? "")")
}

/// Thrown by `eventually` when its time limit has passed.
package struct TimedOut: Error, CustomStringConvertible {
    package let expectation: String

    package var description: String { "timed out while waiting for: \(self.expectation)" }
}
