/// An instance that only its holder can use to release a lease. The client libraries create such instances.
///
/// The whole text is `SHOWN.PRIVATE`. The private part is 32 random characters. The shown part is `@` and the first 12
/// characters of the private part's SHA-256 hash in base64url. The cluster stores only the shown part, so no read, log
/// or backup can reveal the private one. Only a revoke needs the whole text.
package enum PrivateInstance {
    /// The member of the response to a log-in with which a controller says that it understands the whole text.
    package static let loginKey = "private-instances"

    private static let alphabet = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_".utf8)
    private static let shownBytes = 13
    private static let privateBytes = 32

    /// Returns the whole text of a new instance.
    package static func random() -> String {
        let bits = [UInt64.random(in: .min ... .max), UInt64.random(in: .min ... .max)]
        let privatePart = String(unsafeUninitializedCapacity: Self.privateBytes) { text in
            for index in 0..<Self.privateBytes {
                text[index] = Self.alphabet[Int((bits[index / 16] >> (4 * (index % 16))) & 15)]
            }
            return Self.privateBytes
        }
        return Self.shownPart(hashing: privatePart[...].utf8) + "." + privatePart
    }

    /// Returns what the cluster stores and shows of any instance. That is the instance itself, unless it has a private
    /// part.
    package static func shownPart(of instance: String) -> String {
        let text = instance.utf8
        guard text.count == Self.shownBytes + 1 + Self.privateBytes, Self.beginsWithShownPart(instance),
            text.dropFirst(Self.shownBytes).first == UInt8(ascii: ".")
        else { return instance }
        return String(decoding: text.prefix(Self.shownBytes), as: UTF8.self)
    }

    /// Whether a revoke with this instance counts as the holder's own release. It does not if the instance has the form
    /// of a shown part, and the private part is missing or wrong.
    package static func permitsRelease(_ instance: String) -> Bool {
        let shown = Self.shownPart(of: instance)
        guard shown.utf8.count == Self.shownBytes, Self.beginsWithShownPart(shown) else { return true }
        return shown == Self.shownPart(hashing: instance.utf8.dropFirst(Self.shownBytes + 1))
            && instance.utf8.count > Self.shownBytes
    }

    private static func beginsWithShownPart(_ instance: String) -> Bool {
        instance.utf8.first == UInt8(ascii: "@")
            && instance.utf8.prefix(Self.shownBytes).dropFirst().allSatisfy(Self.isInAlphabet)
    }

    private static func isInAlphabet(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "A"..."Z", "a"..."z", "0"..."9", "-", "_": true
        default: false
        }
    }

    private static func shownPart(hashing privatePart: Substring.UTF8View) -> String {
        let hash = ShortSHA256.hash(privatePart)
        func byte(_ index: Int) -> Int { Int((hash[index / 4] >> (24 - 8 * (index % 4))) & 0xff) }
        return String(unsafeUninitializedCapacity: Self.shownBytes) { text in
            text[0] = UInt8(ascii: "@")
            for index in 0..<Self.shownBytes - 1 {
                // Each character has six bits, which lie within two neighbouring bytes.
                let (first, offset) = (6 * index).quotientAndRemainder(dividingBy: 8)
                let pair = (byte(first) << 8) | byte(first + 1)
                text[index + 1] = Self.alphabet[(pair >> (10 - offset)) & 63]
            }
            return Self.shownBytes
        }
    }
}
