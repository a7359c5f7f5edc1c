package import Foundation

/// The path of a program of this package. All programs are in the same directory as the tests, or in
/// `HOLDFAST_PROGRAMS`.
package func program(_ name: String) -> URL {
    if let directory = ProcessInfo.processInfo.environment["HOLDFAST_PROGRAMS"] {
        return URL(filePath: "\(directory)/\(name)")
    }
    return Bundle.allBundles.first { $0.bundlePath.hasSuffix(".xctest") }?.bundleURL.deletingLastPathComponent()
        .appendingPathComponent(name)
        ?? URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent().appendingPathComponent(name)
}

/// Runs a program until it ends, without blocking a thread. Returns its exit status and its output.
///
/// - Parameter environment: replaces the variables of this process.
package func run(_ executable: URL, _ arguments: [String], environment: [String: String]? = nil) async throws -> (
    status: Int32, output: String, errors: String
) {
    let files = ["output", "errors"].map { URL.temporaryDirectory.appending(path: "holdfast-\(UUID())-\($0)") }
    defer { for file in files { try? FileManager.default.removeItem(at: file) } }
    for file in files { try Data().write(to: file) }
    let process = Process()
    process.executableURL = executable
    process.arguments = arguments
    if let environment { process.environment = environment }
    process.standardOutput = try FileHandle(forWritingTo: files[0])
    process.standardError = try FileHandle(forWritingTo: files[1])
    try await withCheckedThrowingContinuation { (end: CheckedContinuation<Void, any Error>) in
        process.terminationHandler = { _ in end.resume() }
        do { try process.run() } catch { end.resume(throwing: error) }
    }
    // `Data(contentsOf:)` leaks 4 kB if the file is empty (Swift 6.3.1). `FileHandle` does not.
    let texts = try files.map {
        String(decoding: try FileHandle(forReadingFrom: $0).readToEnd() ?? Data(), as: UTF8.self)
    }
    return (process.terminationStatus, texts[0], texts[1])
}

/// Runs a command from the `PATH` until it ends. Throws an error with its output unless it succeeds.
package func runSuccessfully(_ command: [String]) async throws {
    let result = try await run(URL(filePath: "/usr/bin/env"), command)
    guard result.status != 0 else { return }
    throw CommandFailed(description: "\(command) ended with status \(result.status): \(result.output)\(result.errors)")
}

private struct CommandFailed: Error, CustomStringConvertible {
    let description: String
}
