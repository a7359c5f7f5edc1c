/// The settings of an agent or a plugin, or a section of them. Give each property a default value.
///
/// A nested settings type that is used in an array, a dictionary or an optional property must also conform to this
/// protocol, so that the agent can create its default values.
public protocol AgentSettings: Codable, Equatable, Sendable {
    /// Creates the default values, which apply to all keys that the operator has not set.
    init()
    /// Throws an error if a value is not allowed, usually a `ConfigurationError` that names the key and the allowed
    /// values.
    func validate() throws
    /// The settings that a reload does not change, such as `http` or `http.port`. Their new values apply only after a
    /// restart of the agent.
    static var restartKeys: [String] { get }
    /// The settings that running workers read through `Setting.current`. Usually, a reload warns if a setting has
    /// changed that no worker has as an input. It does not warn about these settings.
    static var liveKeys: [String] { get }
}

extension AgentSettings {
    /// Accepts all values, and never throws.
    public func validate() throws {}
    /// By default, no key needs a restart of the agent.
    public static var restartKeys: [String] { [] }
    /// By default, no setting is declared as being read through `Setting.current`.
    public static var liveKeys: [String] { [] }
}

/// The settings of an agent that declares none.
public struct NoSettings: AgentSettings {
    /// Creates the empty settings.
    public init() {}
}

/// A problem that an operator must solve, for example invalid settings. A restart does not help.
public struct ConfigurationError: ExitStatusError, Hashable, CustomStringConvertible {
    /// The problem and its remedy.
    public var description: String
    /// 78 (`EX_CONFIG`). systemd does not restart the agent after this status.
    public var exitStatus: Int32 { 78 }

    /// Creates an error with a message for the operator.
    public init(_ description: String) { self.description = description }
}

/// Describes what is wrong with the value of a setting. The text follows the setting's name in a message, for example
/// "must not be empty".
package struct SettingProblem: Error {
    package let text: String

    package init(_ text: String) { self.text = text }
}
