/// The secrets of this process, which logs, errors and reports must not show. Thread-safe.
package enum KnownSecrets {
    package static let placeholder = "<secret>"
    /// Secrets with fewer characters than this are not hidden. Such short texts also occur in ordinary words and
    /// numbers, and a reader could guess the secret from the places where it was replaced.
    package static let shortest = 6
    private static let finder = Locked<SecretFinder?>(nil)

    /// Registers a secret, so that `hide` replaces it. Each line of the secret is registered separately, because the
    /// output of programs is logged line by line.
    package static func add(_ secret: String) {
        for line in Self.lines(of: secret) {
            Self.finder.withLock { finder in
                if finder == nil { finder = SecretFinder() }
                finder?.add(Array(line.utf8))
            }
        }
    }

    /// Whether `add` makes `hide` replace any part of this secret.
    package static func canHide(_ secret: String) -> Bool { !Self.lines(of: secret).isEmpty }

    private static func lines(of secret: String) -> [Substring] {
        secret.split(whereSeparator: \.isNewline).filter { $0.count >= Self.shortest }
    }

    /// Replaces each secret in `text` with a placeholder.
    package static func hide(in text: String) -> String {
        guard let finder = Self.finder.withLock({ $0 }) else { return text }
        return finder.hide(in: Array(text.utf8)).map { String(decoding: $0, as: UTF8.self) } ?? text
    }

    /// Replaces each secret in `bytes` with a placeholder. The bytes need not be UTF-8.
    package static func hide(inBytes bytes: [UInt8]) -> [UInt8] {
        Self.finder.withLock { $0 }?.hide(in: bytes) ?? bytes
    }

    /// Returns the length of the prefix of `bytes` that is safe to show before more bytes arrive. The bytes after that
    /// prefix could be the beginning of a secret.
    package static func safeLength(of bytes: [UInt8]) -> Int {
        Self.finder.withLock { $0 }?.safeLength(of: bytes) ?? bytes.count
    }
}
