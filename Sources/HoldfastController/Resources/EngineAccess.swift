/// Passes the commands of operators to the engine, which runs this controller's workers. Thread-safe.
///
/// Parameters and results are JSON, so that the API server does not depend on the engine's types.
package protocol EngineAccess: Sendable {
    /// Runs one command.
    ///
    /// - Parameters:
    ///   - method: the command: `Report`, `Plugins`, `Why`, `Impact`, `Graph`, `Timeline`, `Fail`, `Bounce`, `Park` or
    ///     `Resume`.
    ///   - parameters: the text of a JSON object.
    /// - Returns: the text of a JSON object.
    func call(_ method: String, parameters: [UInt8]) async throws(EngineAccessError) -> [UInt8]
}

/// The error of a command that failed.
package struct EngineAccessError: Error, Sendable, Hashable, CustomStringConvertible {
    /// The error code that API clients receive: `not found`, `not valid`, `forbidden`, `not implemented` or
    /// `try again`. Empty for all other errors.
    package var code: String
    package var message: String

    package init(code: String, message: String) {
        self.code = code
        self.message = message
    }

    package var description: String { "\(self.message) (\(self.code))" }
}
