/// The commands, options and keys that the previous release accepted and this release rejects.
/// Each name has advice on what to use instead.
package enum RemovedNames {
    private static let successors = [
        "--signal-all": "use --signal-to all",
        "signal-all": "use 'signal-to: all'",
        "engine plugins": "use 'status', or 'check' for the files",
        "engine report": "use 'status'",
        "engine why": "use 'why'",
    ]

    /// Returns the error message for a name that was removed, or nil for any other name.
    package static func problem(with name: some StringProtocol) -> String? {
        Self.successors[String(name)].map { "\(name) was removed: \($0)" }
    }
}
