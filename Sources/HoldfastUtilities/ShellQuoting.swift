extension String {
    /// This text as one word for a POSIX shell. It has quotes only if it needs them, and is safe to print in a
    /// terminal.
    package var quotedForShell: String {
        let isPlain = self.unicodeScalars.allSatisfy {
            $0.isASCII && ($0.properties.isAlphabetic || "0123456789@%+:,./_-".unicodeScalars.contains($0))
        }
        guard !isPlain || self.isEmpty else { return self }
        let parts = self.unicodeScalars.map { scalar -> String in
            if scalar == "'" { return #"'\''"# }
            guard String(scalar).escapedForTerminal != String(scalar) else { return String(scalar) }
            // Not every shell knows the form $'\033'.
            let bytes = String(scalar).utf8.map { "\\" + String($0, radix: 8) }.joined()
            return #"'"$(printf '\#(bytes)')"'"#
        }
        return "'\(parts.joined())'"
    }
}
