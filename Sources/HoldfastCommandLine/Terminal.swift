import Glibc
import HoldfastUtilities

/// Writes text and error messages for command-line programs, and formats tables.
package enum Terminal {
    private static let (bold, regular) = ("\u{1B}[1m", "\u{1B}[0m")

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
        Self.write("\(program): \(message.escapedForTerminal)\n", toStandardError: true)
    }

    /// Writes the result of a command to standard output, followed by a line feed. Spells out control characters,
    /// except those that make the header of a `table` bold.
    ///
    /// - Returns: false if the text could not be written.
    @discardableResult
    package static func printResult(_ text: String) -> Bool {
        let styles = Self.hasStyles ? [Self.bold, Self.regular] : []
        return Self.write(
            styles.reduce(text.escapedForTerminal) { $0.replacing($1.escapedForTerminal, with: $1) } + "\n"
        )
    }

    /// Writes text to standard output or standard error immediately, without a buffer.
    ///
    /// - Returns: false if the text could not be written, for example because the program that reads the output has
    ///   ended.
    @discardableResult
    package static func write(_ text: String, toStandardError: Bool = false) -> Bool {
        Self.write(bytes: Array(text.utf8), toStandardError: toStandardError)
    }

    package static func write(bytes: [UInt8], toStandardError: Bool = false) -> Bool {
        var bytes = bytes[...]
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
        // Cells can contain text from other programs, whose control characters would break the table.
        let rows: [[String]] = (header.isEmpty ? rows : [header] + rows).map { row in
            row.map { $0.hasControlCharacters ? $0.escapedForTerminal.replacing(/[\n\t]/, with: " ") : $0 }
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
        if !header.isEmpty, Self.hasStyles { lines[0] = Self.bold + lines[0] + Self.regular }
        return lines.joined(separator: "\n")
    }
}
