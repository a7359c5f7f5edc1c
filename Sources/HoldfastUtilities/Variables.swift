/// A reference to a variable cannot be expanded. The description continues a sentence about the text that contains it.
package struct VariableError: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

/// Why a `${...}` has no value.
package enum ReferenceProblem: Sendable {
    case unset(name: String)
    /// The reference is `${NAME?text}` or `${NAME:?text}`, which demands a value.
    case required(name: String)
    case unsupported

    package var error: VariableError {
        switch self {
        case .unset(let name):
            .init(
                "uses ${\(name)}, which is not set: set it, or give it a default, as in ${\(name):-text}. For the text ${, write $${"
            )
        case .required(let name): .init("requires a value of \(name): set it")
        case .unsupported: .init("has a ${ that begins no ${NAME} or ${NAME:-default}: for the text ${, write $${")
        }
    }
}

extension String {
    /// Expands `${NAME}`, and its forms with `-`, `:-`, `+`, `:+`, `?` and `:?`, as Compose and shells do. `$${` stands
    /// for `${`, and any other dollar sign is text.
    ///
    /// - Parameter onProblem: if it does not throw, a missing value is empty, and an unsupported form stays text.
    package func expandingVariables(
        onProblem: (ReferenceProblem) throws -> Void = { throw $0.error },
        _ lookUp: (String) throws -> String?
    ) throws -> String {
        func expand(_ text: ArraySlice<UInt8>, into result: inout [UInt8]) throws {
            var rest: ArraySlice<UInt8> = text
            while let dollar = rest.firstIndex(of: UInt8(ascii: "$")) {
                result += rest[..<dollar]
                rest = rest[(dollar + 1)...]
                guard let reference = Reference(afterDollar: &rest) else {
                    if rest.first == UInt8(ascii: "{") { try onProblem(.unsupported) }
                    if rest.starts(with: "${".utf8) { rest.removeFirst() }
                    result.append(UInt8(ascii: "$"))
                    continue
                }
                let value: String? = try lookUp(reference.name).flatMap { reference.hasColon && $0.isEmpty ? nil : $0 }
                switch (reference.operation, value) {
                case ("-", nil), ("+", _?): try expand(reference.argument, into: &result)
                case ("+", nil): break
                case (_, let value?): result += value.utf8
                case ("?", nil): try onProblem(.required(name: reference.name))
                case (_, nil): try onProblem(.unset(name: reference.name))
                }
            }
            result += rest
        }
        var result: [UInt8] = []
        try expand(ArraySlice(self.utf8), into: &result)
        return String(decoding: result, as: UTF8.self)
    }
}

/// The parts of `${NAME:-argument}`.
private struct Reference {
    private static let deepestNesting: Int = 32

    let name: String
    let hasColon: Bool
    /// `-`, `+` or `?`. It is `}` if the reference is only a name.
    let operation: Unicode.Scalar
    private(set) var argument: ArraySlice<UInt8> = []

    /// Removes the reference from the beginning of `text`. Leaves `text` unchanged if it begins with no valid one.
    init?(afterDollar text: inout ArraySlice<UInt8>) {
        guard text.first == UInt8(ascii: "{") else { return nil }
        let name: ArraySlice<UInt8> = text.dropFirst().prefix(while: Self.isInName)
        var rest: ArraySlice<UInt8> = text[name.endIndex...]
        self.hasColon = rest.first == UInt8(ascii: ":")
        if self.hasColon { rest.removeFirst() }
        guard !name.isEmpty, let operation = rest.popFirst(), (self.hasColon ? "-+?" : "-+?}").utf8.contains(operation)
        else { return nil }
        (self.name, self.operation) = (String(decoding: name, as: UTF8.self), Unicode.Scalar(operation))
        var depth: Int = self.operation == "}" ? 0 : 1
        let start: Int = rest.startIndex
        while depth > 0 {
            guard let byte = rest.popFirst(), depth <= Self.deepestNesting else { return nil }
            depth += byte == UInt8(ascii: "{") ? 1 : byte == UInt8(ascii: "}") ? -1 : 0
        }
        self.argument = text[start..<rest.startIndex].dropLast()
        text = rest
    }

    private static func isInName(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "a"..."z", "A"..."Z", "0"..."9", "_", ".": true
        default: byte >= 0x80
        }
    }
}
