import HoldfastUtilities

/// A setting such as a password, which the agent never shows and does not pass on to programs.
///
/// Printing or encoding a secret gives the placeholder `<secret>`. If the secret has six or more characters, the agent
/// also replaces its text with this placeholder in log lines and errors, also if it is escaped for a URL or JSON.
public struct Secret: Codable, Hashable, Sendable, CustomStringConvertible, CustomReflectable {
    /// The default for a secret that the operator must set.
    public static let required = Secret("")

    /// The secret text.
    public let value: String

    /// Creates a secret, such as the default of a setting. The process remembers each secret until it exits, so do not
    /// create one for each request.
    public init(_ value: String) {
        self.value = value
        KnownSecrets.add(value)
    }

    /// Decodes a text that is not empty.
    ///
    /// - Throws: The error of the decoder, or an error that says that the text must not be empty.
    public init(from decoder: any Decoder) throws {
        self.init(try String(from: decoder))
        guard !self.value.isEmpty else { throw SettingProblem("must not be empty") }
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
