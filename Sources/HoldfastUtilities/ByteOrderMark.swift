extension String {
    /// This text without the byte order marks that some editors write. A file that was joined from several others, such
    /// as a chain of certificates, can have one at the start of each part.
    package var withoutByteOrderMarks: String { String(self.unicodeScalars.filter { $0 != "\u{FEFF}" }) }
}
