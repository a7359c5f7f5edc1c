import Glibc

/// Identifies the program that claims or holds a lease: by a name, which people can read, and optionally by an
/// *instance*. Programs with the same name choose different random instances, so that only one of them can hold the
/// lease.
///
/// A holder can publish a *value* with its claim, for example its address. Comparisons of holders ignore the value.
///
/// Log entries and snapshots store the name, the instance and the value as one text. They are separated by control
/// characters, which none of the three may contain.
package struct Holder: Hashable, Sendable {
    /// The control character "unit separator", which precedes the instance.
    package static let separator = UInt8(0x1F)
    /// The control character "record separator", which precedes the value.
    static let valueSeparator = UInt8(0x1E)

    package static func isSeparator(_ byte: UInt8) -> Bool { byte == Self.separator || byte == Self.valueSeparator }

    /// The name, the instance and the value as one text, with the separators between them.
    package let text: String

    package init(text: String) { self.text = text }

    package init(_ name: String, instance: String? = nil, value: String? = nil) {
        let identity = instance.map { "\(name)\u{1F}\($0)" } ?? name
        self.text = value.map { "\(identity)\u{1E}\($0)" } ?? identity
    }

    package var name: String { self.parts.name }
    package var instance: String? { self.parts.instance }

    package var parts: (name: String, instance: String?, value: String?) {
        self.text.withBytes { bytes in
            guard bytes.hasControlCharacter, let end = bytes.firstIndex(where: { Self.isSeparator($0) }) else {
                return (self.text, nil, nil)
            }
            func part(after start: Int, until end: Int) -> String? {
                start < end ? String(decoding: bytes[(start + 1)..<end], as: UTF8.self) : nil
            }
            let identityEnd = Self.identity(in: bytes).count
            return (
                String(decoding: bytes[..<end], as: UTF8.self), part(after: end, until: identityEnd),
                part(after: identityEnd, until: bytes.count)
            )
        }
    }

    /// Returns the user who owns a name. The name is that of a holder, or of an entity that pins a lease. For example,
    /// the owner of `alice`, `user-alice` and `alice/backup` is `alice`.
    package static func owner(of name: String.UTF8View) -> String {
        String(decoding: Self.ownerBytes(of: name), as: UTF8.self)
    }

    static func ownerBytes<Name: Collection<UInt8>>(of name: Name) -> Name.SubSequence {
        let owner = name.prefix { $0 != UInt8(ascii: "/") && !Self.isSeparator($0) }
        return owner.dropFirst(owner.starts(with: "user-".utf8) ? 5 : 0)
    }

    /// Returns the bytes of a holder's `text` without the value.
    static func identity(in text: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        guard let start = text.baseAddress, let end = memchr(start, Int32(Self.valueSeparator), text.count) else {
            return text
        }
        return UnsafeRawBufferPointer(start: start, count: start.distance(to: UnsafeRawPointer(end)))
    }

    package static func == (left: Holder, right: Holder) -> Bool {
        left.text.withBytes { left in
            right.text.withBytes { Self.identity(in: left).hasSameBytes(as: Self.identity(in: $0)) }
        }
    }

    package func hash(into hasher: inout Hasher) {
        self.text.withBytes { hasher.combine(bytes: Self.identity(in: $0)) }
    }
}

extension Holder: ExpressibleByStringInterpolation {
    /// Creates a holder without an instance.
    package init(stringLiteral name: String) { self.init(name) }
}

extension Holder: CustomStringConvertible {
    package var description: String { self.instance.map { "\(self.name) (\($0))" } ?? self.name }
}
