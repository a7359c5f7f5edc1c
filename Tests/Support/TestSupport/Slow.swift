import Foundation
package import Testing

extension Trait where Self == ConditionTrait {
    /// Leaves a test out of a plain `swift test`. It takes minutes, or needs more than `make setup` installs.
    package static var slow: Self {
        .enabled(
            if: ProcessInfo.processInfo.environment["HOLDFAST_SLOW_TESTS"] == "1",
            "is slow or needs other programs: see 'make help', or set HOLDFAST_SLOW_TESTS=1"
        )
    }

    /// Runs a test only in the long suite with this name; see `Tests/Long`.
    package static func onlyInSuite(_ name: String) -> Self {
        .enabled(if: ProcessInfo.processInfo.environment["HOLDFAST_SUITE"] == name, "run 'make test ONLY=\(name)'")
    }
}
