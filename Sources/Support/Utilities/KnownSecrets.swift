/// The secrets of this process, which logs, errors and reports must not show. Thread-safe.
package enum KnownSecrets {
    package static let placeholder = "<secret>"
    /// Shorter texts occur in ordinary words and numbers, where a placeholder would reveal them.
    private static let shortest = 6
    private static let longestFirst = Locked<[String]>([])

    /// Adds each line of a secret, because the output of programs is logged line by line. Also adds the forms that it has in
    /// the description of a structure and in a URL.
    package static func add(_ secret: String) {
        let lines = secret.split(whereSeparator: \.isNewline).map(String.init).filter { $0.count >= Self.shortest }
        let forms = lines.flatMap { [$0, String($0.debugDescription.dropFirst().dropLast()), Self.percentEncoded($0)] }
        Self.longestFirst.withLock { $0 = Set($0 + forms).sorted { $0.utf8.count > $1.utf8.count } }
    }

    private static func percentEncoded(_ text: String) -> String {
        text.map { character -> String in
            if character.isASCII, character.isLetter || character.isNumber || "-._~".contains(character) {
                return "\(character)"
            }
            return character.utf8.map { ($0 < 16 ? "%0" : "%") + String($0, radix: 16, uppercase: true) }.joined()
        }.joined()
    }

    /// Replaces each secret in `text` with a placeholder.
    package static func hide(in text: String) -> String {
        Self.longestFirst.withLock { $0 }.reduce(text) { $0.replacing($1, with: Self.placeholder) }
    }
}
