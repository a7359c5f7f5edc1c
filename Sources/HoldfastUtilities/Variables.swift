/// A reference to a variable cannot be expanded. The description continues a sentence about the text that contains it.
package struct VariableError: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

extension String {
    /// Replaces each `${NAME}` and `${NAME:-fallback}` with the result of `value`. All other text stays as it is.
    package func replacingVariables(with value: (_ name: String, _ fallback: String?) throws -> String) rethrows
        -> String
    {
        try self.replacingVariables(text: { $0 }, value: value)
    }

    /// Expands a text of a stack or an option. `$${` stands for `${`. As in a shell, an empty variable gets its
    /// fallback.
    ///
    /// - Throws: `VariableError` for any other use of `${`, and for a variable that is not set and has no fallback.
    package func expandingVariables(_ lookUp: (String) throws -> String?) throws -> String {
        func checked(_ text: String) throws -> String {
            guard text.contains("${") else { return text }
            throw VariableError("may contain only ${NAME} and ${NAME:-default}: for the text ${, write $${")
        }
        return try self.split(separator: "$${", omittingEmptySubsequences: false).map { part in
            try String(part).replacingVariables(text: checked) { name, fallback in
                let value = try lookUp(name)
                if let fallback = try fallback.map(checked), value?.isEmpty != false { return fallback }
                if let value { return value }
                throw VariableError(
                    "uses ${\(name)}, which is not set: set it, or give it a default, as in ${\(name):-text}. For the text ${, write $${"
                )
            }
        }.joined(separator: "${")
    }

    private func replacingVariables(text: (String) throws -> String, value: (String, String?) throws -> String) rethrows
        -> String
    {
        let (opening, close, colon) = (Array("${".utf8), UInt8(ascii: "}"), UInt8(ascii: ":"))
        func string(_ bytes: ArraySlice<UInt8>) -> String { String(decoding: bytes, as: UTF8.self) }
        let bytes = Array(self.utf8)
        var (result, done, position) = ("", 0, 0)
        while let start = bytes[position...].firstRange(of: opening),
            let nameEnd = bytes[start.upperBound...].firstIndex(where: { $0 == close || $0 == colon })
        {
            position = nameEnd + 1
            guard bytes[nameEnd] == close || bytes[position...].first == UInt8(ascii: "-") else { continue }
            guard let end = bytes[nameEnd...].firstIndex(of: close) else { break }
            result += try text(string(bytes[done..<start.lowerBound]))
            result += try value(
                string(bytes[start.upperBound..<nameEnd]),
                end == nameEnd ? nil : string(bytes[(nameEnd + 2)..<end])
            )
            (done, position) = (end + 1, end + 1)
        }
        return try result + text(string(bytes[done...]))
    }
}
