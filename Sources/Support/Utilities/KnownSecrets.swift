/// The secrets of this process, which logs, errors and reports must not show. Thread-safe.
package enum KnownSecrets {
    package static let placeholder = "<secret>"
    /// Shorter texts occur in ordinary words and numbers, where a placeholder would reveal them.
    private static let shortest = 6
    private static let longestFirst = Locked<[String]>([])

    /// Adds each line of a secret, because the output of programs is logged line by line.
    package static func add(_ secret: String) {
        let lines = secret.split(whereSeparator: \.isNewline).map(String.init).filter { $0.count >= Self.shortest }
        Self.longestFirst.withLock { $0 = Set($0 + lines).sorted { $0.utf8.count > $1.utf8.count } }
    }

    /// Replaces each secret in `text` with a placeholder.
    package static func hide(in text: String) -> String {
        Self.longestFirst.withLock { $0 }.reduce(text) { $0.replacing($1, with: Self.placeholder) }
    }
}
