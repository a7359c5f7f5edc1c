extension String {
    /// Whether the text contains one of Unicode's control characters, including a line feed or a tab. Most texts
    /// contain none, and this check is much faster than a pass over their characters.
    package var hasControlCharacters: Bool {
        var text = self
        return text.withUTF8 { bytes in
            // The characters U+0080 to U+009F are encoded as 0xC2 and a second byte.
            bytes.indices.contains {
                bytes[$0] < 0x20 || bytes[$0] == 0x7F || bytes[$0] == 0xC2 && bytes[$0 + 1] < 0xA0
            }
        }
    }
}
