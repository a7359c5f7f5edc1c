package import Foundation

/// The path of a program of this package. All programs are in the same directory as the tests, or in `HOLDFAST_PROGRAMS`.
package func program(_ name: String) -> URL {
    if let directory = ProcessInfo.processInfo.environment["HOLDFAST_PROGRAMS"] {
        return URL(filePath: "\(directory)/\(name)")
    }
    return Bundle.allBundles.first { $0.bundlePath.hasSuffix(".xctest") }?.bundleURL.deletingLastPathComponent()
        .appendingPathComponent(name)
        ?? URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent().appendingPathComponent(name)
}
