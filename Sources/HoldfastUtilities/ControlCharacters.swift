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

    /// This text for a terminal or a log. Each control character except line feeds and tabs is spelt out, as in
    /// `\u{1B}`, so the text cannot move the cursor or change the terminal's settings.
    package var escapedForTerminal: String {
        guard self.hasControlCharacters else { return self }
        return self.unicodeScalars.reduce(into: "") { result, scalar in
            let isControl = scalar.properties.generalCategory == .control && scalar != "\n" && scalar != "\t"
            result += isControl ? scalar.escaped(asASCII: true) : String(scalar)
        }
    }
}
