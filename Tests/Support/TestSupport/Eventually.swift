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
    let start: ContinuousClock.Instant = .now
    while start.duration(to: .now) < .seconds(180) {
        if let value = try await result() { return value }
        // Most conditions become true within milliseconds. Those that take longer often start a program for each check.
        try await Task.sleep(for: min(max(start.duration(to: .now) / 4, .microseconds(100)), .seconds(1)))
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
