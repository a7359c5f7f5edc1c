import Glibc

/// Writes text and error messages for command-line programs, and formats tables.
package enum Terminal {
    /// Whether standard error is a terminal.
    package static var isStandardErrorTerminal: Bool { isatty(STDERR_FILENO) == 1 }

    /// Whether to print bold text. True if standard output is a terminal and the environment variable `NO_COLOR` is
    /// unset or empty (see https://no-color.org).
    private static var hasStyles: Bool {
        let isDisabled = getenv("NO_COLOR").map { $0.pointee != 0 } ?? false
        return isatty(STDOUT_FILENO) == 1 && !isDisabled
    }

    /// Writes an error message to standard error, after the program's name. For example, `holdfast` prints
    /// `holdfast: no controller answers`.
    package static func printError(_ message: String) {
        let program = CommandLine.arguments.first?.split(separator: "/").last ?? "error"
        Self.write("\(program): \(message)\n", toStandardError: true)
    }

    /// Writes text to standard output or standard error immediately, without a buffer.
    ///
    /// - Returns: false if the text could not be written, for example because the program that reads the output has
    ///   ended.
    @discardableResult
    package static func write(_ text: String, toStandardError: Bool = false) -> Bool {
        var bytes = Array(text.utf8)[...]
        while !bytes.isEmpty {
            let count = bytes.withUnsafeBytes {
                Glibc.write(toStandardError ? STDERR_FILENO : STDOUT_FILENO, $0.baseAddress, $0.count)
            }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { return false }
            bytes = bytes.dropFirst(count)
        }
        return true
    }

    /// Returns the rows as text with aligned columns. The header is bold if standard output is a terminal and the
    /// environment variable `NO_COLOR` is unset or empty.
    ///
    /// - Parameter header: the titles of the columns, or an empty array for a table without a header.
    package static func table(_ header: [String], _ rows: [[String]]) -> String {
        // Replace control characters with spaces. Cells can contain text from other programs, and control characters in
        // it could break the table or change the settings of the terminal.
        let rows: [[String]] = (header.isEmpty ? rows : [header] + rows).map {
            $0.map { $0.replacingControlCharacters }
        }
        let columns: Int = rows.map(\.count).max() ?? 0
        var widths = [Int](repeating: 0, count: columns)
        for row in rows {
            for (column, cell) in row.enumerated() { widths[column] = max(widths[column], cell.count) }
        }
        var lines = rows.map { row in
            let padded = zip(row, widths).dropLast().map { (cell: String, width: Int) -> String in
                cell + String(repeating: " ", count: width - cell.count + 2)
            }
            return padded.joined() + (row.last ?? "")
        }
        if !header.isEmpty, Self.hasStyles { lines[0] = "\u{1B}[1m\(lines[0])\u{1B}[0m" }
        return lines.joined(separator: "\n")
    }
}

extension String {
    /// A copy of this string in which each control character is replaced with a space.
    package var replacingControlCharacters: String {
        String(
            String.UnicodeScalarView(self.unicodeScalars.map { $0.properties.generalCategory == .control ? " " : $0 })
        )
    }
}
