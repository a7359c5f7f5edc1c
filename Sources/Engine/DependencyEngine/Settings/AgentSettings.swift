/// The settings of an agent or a plugin, or a section of them. Give each property a default value.
///
/// A section in a list, a dictionary or an optional property must conform too, so that the agent can create its
/// defaults.
public protocol AgentSettings: Codable, Equatable, Sendable {
    /// Creates the default values, which apply to all keys that the operator has not set.
    init()
    /// Throws an error if a value is not allowed, usually a `ConfigurationError` that names the key and the allowed
    /// values.
    func validate() throws
    /// The keys that keep their values until the agent restarts, such as `http` or `http.port`.
    static var restartKeys: [String] { get }
    /// The keys that running workers read through `Setting.current`. If such a key changes, a reload does not warn that
    /// no worker has it as an input.
    static var liveKeys: [String] { get }
}

extension AgentSettings {
    /// Accepts all values, and never throws.
    public func validate() throws {}
    /// By default, no key needs a restart of the agent.
    public static var restartKeys: [String] { [] }
    /// By default, there are no live keys.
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

/// What is wrong with a value, as the rest of a sentence that begins with its key.
package struct SettingProblem: Error {
    package let text: String

    package init(_ text: String) { self.text = text }
}
