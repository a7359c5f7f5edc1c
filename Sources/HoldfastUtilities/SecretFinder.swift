/// Finds any number of secrets in one pass over a text. Each character of a secret may stand for itself, or be escaped
/// as in a URL, in JSON or in Swift. Libraries differ in which characters they escape, so any mix is found.
struct SecretFinder {
    private static let bucketCount: Int = 4_096

    /// The secrets, by a hash of their first two bytes.
    private var buckets: [[[UInt8]]] = Array(repeating: [], count: Self.bucketCount)
    private var secrets: [[UInt8]] = []

    private static func bucket(_ first: UInt8, _ second: UInt8) -> Int {
        (Int(first) * 67 + Int(second)) % Self.bucketCount
    }

    /// Adds a secret, which must have at least two bytes.
    mutating func add(_ secret: [UInt8]) {
        let index: Int = Self.bucket(secret[0], secret[1])
        guard !self.buckets[index].contains(secret) else { return }
        self.buckets[index].append(secret)
        self.secrets.append(secret)
    }

    /// Returns the length of the longest prefix of `text` that cannot end in the middle of a secret.
    func safeLength(of text: [UInt8]) -> Int {
        let longestSpelling: Int = (self.secrets.map(\.count).max() ?? 0) * Escape.longest
        var (length, start) = (text.count, text.count - 1)
        // Go backwards, because secrets can overlap: a cut before one secret can fall into the middle of another.
        while start >= max(length - longestSpelling, 0) {
            for secret in self.secrets where secret[0] == text[start] || Escape.mayBegin(with: text[start]) {
                let match: Match = Match(secret, in: text, from: start)
                if match.isCutOff || match.end ?? 0 > length { length = start }
            }
            start -= 1
        }
        return length
    }

    /// Returns the text with each secret replaced by a placeholder, or nil if the text contains no secret. Secrets that
    /// overlap get one placeholder.
    func hide(in text: [UInt8]) -> [UInt8]? {
        var (result, hiddenUpTo) = ([UInt8](), 0)
        for start in text.indices.dropLast() {
            for secret in self.candidates(in: text, at: start) {
                guard let end: Int = Match(secret, in: text, from: start).end else { continue }
                if start >= hiddenUpTo {
                    result += text[hiddenUpTo..<start]
                    result += KnownSecrets.placeholder.utf8
                }
                hiddenUpTo = max(hiddenUpTo, end)
            }
        }
        return hiddenUpTo == 0 ? nil : result + text[hiddenUpTo...]
    }

    /// Returns the secrets whose first two bytes may be spelt at `start`.
    private func candidates(in text: [UInt8], at start: Int) -> [[UInt8]] {
        guard Escape.mayBegin(with: text[start]) || Escape.mayBegin(with: text[start + 1]) else {
            return self.buckets[Self.bucket(text[start], text[start + 1])]
        }
        return Escape.readings(of: text, at: start).flatMap { (first: Escape.Reading) -> [[UInt8]] in
            let seconds: [UInt8] =
                first.bytes.count > 1 ? [first.bytes[1]] : Escape.readings(of: text, at: first.end).map(\.bytes[0])
            return seconds.flatMap { self.buckets[Self.bucket(first.bytes[0], $0)] }
        }
    }
}

/// The result of comparing one secret with the text from one position on.
private struct Match {
    private struct Position: Hashable {
        var inSecret: Int
        var inText: Int
    }

    /// Where the longest spelling of the whole secret ends. Nil if there is none.
    var end: Int?
    /// Whether the text ends within what could become a spelling of the secret.
    var isCutOff: Bool = false

    init(_ secret: [UInt8], in text: [UInt8], from start: Int) {
        // A secret can itself contain `%41` or a backslash, so each escape is also compared as plain text.
        var open: [Position] = []
        var seen: Set<Position> = []
        var next: Position? = Position(inSecret: 0, inText: start)
        while var position: Position = next {
            while position.inSecret < secret.count, position.inText < text.count,
                text[position.inText] == secret[position.inSecret], !Escape.mayBegin(with: text[position.inText])
            {
                position = Position(inSecret: position.inSecret + 1, inText: position.inText + 1)
            }
            if position.inSecret == secret.count {
                self.end = max(self.end ?? 0, position.inText)
            } else if position.inText == text.count {
                self.isCutOff = true
            } else if Escape.mayBegin(with: text[position.inText]), seen.insert(position).inserted {
                if Escape.isCutOff(in: text, at: position.inText) { self.isCutOff = true }
                for reading in Escape.readings(of: text, at: position.inText)
                where secret[position.inSecret...].starts(with: reading.bytes) {
                    open.append(Position(inSecret: position.inSecret + reading.bytes.count, inText: reading.end))
                }
            }
            next = open.popLast()
        }
    }
}

/// The escapes of URLs (`%2F`, and `+` for a space), of JSON (`\/`, `\t`, `\u00e9`) and of Swift (`\'`, `\u{1B}`).
private enum Escape {
    /// What a part of a text can stand for, and where that part ends.
    struct Reading {
        var bytes: [UInt8]
        var end: Int
    }

    /// The most bytes of text for one byte of a secret, as in `\u0026`.
    static let longest: Int = 6

    private static var percent: UInt8 { UInt8(ascii: "%") }
    private static var backslash: UInt8 { UInt8(ascii: "\\") }
    private static var plus: UInt8 { UInt8(ascii: "+") }

    /// What `\0`, `\b`, `\f` and `\t` stand for. A secret is registered line by line, so it has no line breaks.
    private static let controlCharacters: [UInt8: UInt8] = Dictionary(
        uniqueKeysWithValues: zip("0bft".utf8, [0, 8, 12, 9])
    )

    static func mayBegin(with byte: UInt8) -> Bool {
        byte == Self.percent || byte == Self.backslash || byte == Self.plus
    }

    /// Returns the byte at `start` as plain text, and each meaning of an escape that begins there.
    static func readings(of text: [UInt8], at start: Int) -> [Reading] {
        guard start < text.count else { return [] }
        var readings: [Reading] = [Reading(bytes: [text[start]], end: start + 1)]
        if text[start] == Self.plus {
            readings.append(Reading(bytes: [UInt8(ascii: " ")], end: start + 1))
        } else if text[start] == Self.percent, let byte: UInt16 = Self.number(in: text, at: start + 1, digits: 2) {
            readings.append(Reading(bytes: [UInt8(byte)], end: start + 3))
        } else if text[start] == Self.backslash, start + 1 < text.count {
            let next: UInt8 = text[start + 1]
            readings.append(Reading(bytes: [Self.controlCharacters[next] ?? next], end: start + 2))
            if let reading: Reading = Self.scalarInBraces(in: text, at: start) { readings.append(reading) }
            guard let first: UInt16 = Self.codeUnit(in: text, at: start) else { return readings }
            let second: UInt16? = UTF16.isLeadSurrogate(first) ? Self.codeUnit(in: text, at: start + 6) : nil
            let units: [UInt16] = second.map { [first, $0] } ?? [first]
            let bytes: [UInt8] = Array(String(decoding: units, as: UTF16.self).utf8)
            readings.append(Reading(bytes: bytes, end: start + 6 * units.count))
        }
        return readings
    }

    /// Whether the text ends within what could become an escape.
    static func isCutOff(in text: [UInt8], at start: Int) -> Bool {
        let rest: ArraySlice<UInt8> = text[(start + 1)...]
        guard text[start] == Self.backslash else {
            return text[start] == Self.percent && rest.count < 2 && rest.allSatisfy { Self.digit($0) != nil }
        }
        if rest.starts(with: "u{".utf8) {
            return rest.count <= 10 && rest.dropFirst(2).allSatisfy { Self.digit($0) != nil }
        }
        let isPair: Bool = Self.codeUnit(in: text, at: start).map(UTF16.isLeadSurrogate) ?? false
        return rest.isEmpty || rest.first == UInt8(ascii: "u") && rest.count < (isPair ? 11 : 5)
    }

    /// Reads an escape of the form `\u{1B}`, which has up to eight digits.
    private static func scalarInBraces(in text: [UInt8], at start: Int) -> Reading? {
        guard text[start...].starts(with: #"\u{"#.utf8),
            let close: Int = text[(start + 3)...].prefix(9).firstIndex(of: UInt8(ascii: "}")),
            let value = UInt32(String(decoding: text[(start + 3)..<close], as: UTF8.self), radix: 16),
            let scalar = Unicode.Scalar(value)
        else { return nil }
        return Reading(bytes: Array(String(scalar).utf8), end: close + 1)
    }

    /// Reads an escape of the form `\u00e9`.
    private static func codeUnit(in text: [UInt8], at start: Int) -> UInt16? {
        text[start...].starts(with: #"\u"#.utf8) ? Self.number(in: text, at: start + 2, digits: 4) : nil
    }

    private static func number(in text: [UInt8], at start: Int, digits count: Int) -> UInt16? {
        let digits: [UInt16] = text[start...].prefix(count).compactMap(Self.digit)
        return digits.count == count ? digits.reduce(0) { $0 << 4 | $1 } : nil
    }

    private static func digit(_ byte: UInt8) -> UInt16? {
        Character(Unicode.Scalar(byte)).hexDigitValue.map { UInt16($0) }
    }
}
