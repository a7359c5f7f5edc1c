/// The options and programs that earlier releases had, and what to use instead.
package enum RemovedNames {
    private static let successors = [
        "--deadline-file": "use --address and --device for a floating address",
        "holdfast-address": "use the options --address and --device of 'lease run'",
    ]

    /// Returns the error message for a name that was removed, or nil for any other name.
    package static func problem(with name: some StringProtocol) -> String? {
        Self.successors[String(name)].map { "\(name) was removed: \($0)" }
    }
}
