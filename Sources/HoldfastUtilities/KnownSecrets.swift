/// The secrets of this process, which logs, errors and reports must not show. Thread-safe.
package enum KnownSecrets {
    package static let placeholder = "<secret>"
    /// Secrets with fewer characters than this are not hidden. Such short texts also occur in ordinary words and
    /// numbers, and a reader could guess the secret from the places where it was replaced.
    private static let shortest = 6
    private static let finder = Locked<SecretFinder?>(nil)

    /// Registers a secret, so that `hide` replaces it. Each line of the secret is registered separately, because the
    /// output of programs is logged line by line. Each line is also registered with Swift's string escapes and with the
    /// percent-encoding of URLs.
    package static func add(_ secret: String) {
        let lines = secret.split(whereSeparator: \.isNewline).map(String.init).filter { $0.count >= Self.shortest }
        let forms = lines.flatMap { [$0, String($0.debugDescription.dropFirst().dropLast()), Self.percentEncoded($0)] }
        Self.finder.withLock { finder in
            for form in forms {
                if finder == nil { finder = SecretFinder() }
                finder?.add(Array(form.utf8))
            }
        }
    }

    private static func percentEncoded(_ text: String) -> String {
        text.map { character -> String in
            if character.isASCII, character.isLetter || character.isNumber || "-._~".contains(character) {
                return "\(character)"
            }
            return character.utf8.map { "%" + Hexadecimal.text([$0]).uppercased() }.joined()
        }.joined()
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

/// Finds any number of secrets in one pass over a text. It looks them up by a hash of their first bytes.
private struct SecretFinder {
    private static let hashedBytes = 4
    private static let bucketCount = 4_096

    private var buckets = [[[UInt8]]](repeating: [], count: Self.bucketCount)

    private static func bucket(of bytes: [UInt8], at start: Int) -> Int {
        (start..<start + Self.hashedBytes).reduce(0) { $0 * 31 + Int(bytes[$1]) } % Self.bucketCount
    }

    mutating func add(_ secret: [UInt8]) {
        let index = Self.bucket(of: secret, at: 0)
        if !self.buckets[index].contains(secret) { self.buckets[index].append(secret) }
    }

    func safeLength(of text: [UInt8]) -> Int {
        let secrets = self.buckets.flatMap(\.self)
        var length = text.count
        func mayBegin(_ secret: [UInt8], at start: Int) -> Bool { zip(secret, text[start...]).allSatisfy(==) }
        // Shorten the prefix until it cannot end in the middle of a secret. This needs a loop, because secrets can
        // overlap: a cut before one secret can fall into the middle of another.
        while let start = secrets.compactMap({ secret in
            (max(length - secret.count + 1, 0)..<length).first { mayBegin(secret, at: $0) }
        }).min() {
            length = start
        }
        return length
    }

    /// Returns the text with each secret replaced by a placeholder, or nil if the text contains no secret. Secrets that
    /// overlap get one placeholder.
    func hide(in text: [UInt8]) -> [UInt8]? {
        var (result, hiddenUpTo) = ([UInt8](), 0)
        for start in text.indices.dropLast(Self.hashedBytes - 1) {
            for secret in self.buckets[Self.bucket(of: text, at: start)] where text[start...].starts(with: secret) {
                if start >= hiddenUpTo {
                    result += text[hiddenUpTo..<start]
                    result += KnownSecrets.placeholder.utf8
                }
                hiddenUpTo = max(hiddenUpTo, start + secret.count)
            }
        }
        return hiddenUpTo == 0 ? nil : result + text[hiddenUpTo...]
    }
}
