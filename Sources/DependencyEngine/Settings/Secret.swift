import HoldfastUtilities

/// A setting such as a password, which the agent never shows and does not pass on to programs.
///
/// Printing or encoding a secret gives the placeholder `<secret>`. If the secret has six or more characters, the agent
/// also replaces its text with this placeholder in log lines and errors.
public struct Secret: Codable, Hashable, Sendable, CustomStringConvertible, CustomReflectable {
    /// The default for a secret that the operator must set.
    public static let required = Secret("")

    /// The secret text.
    public let value: String

    /// Creates a secret, for example in a test.
    public init(_ value: String) { self.value = value }

    /// Decodes a text that is not empty.
    ///
    /// - Throws: The error of the decoder, or an error that says that the text must not be empty.
    public init(from decoder: any Decoder) throws {
        self.init(try String(from: decoder))
        guard !self.value.isEmpty else { throw SettingProblem("must not be empty") }
        KnownSecrets.add(self.value)
    }

    /// Encodes the text `<secret>` instead of the value.
    ///
    /// - Throws: The error of the encoder.
    public func encode(to encoder: any Encoder) throws { try self.description.encode(to: encoder) }
    /// Always the text `<secret>`.
    public var description: String { KnownSecrets.placeholder }
    /// Has no children, so that `dump` does not show the value.
    public var customMirror: Mirror { Mirror(self, children: []) }
}
