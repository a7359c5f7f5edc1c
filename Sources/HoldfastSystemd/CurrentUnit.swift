internal import FoundationEssentials
import Glibc
internal import HoldfastCSystemd

/// The systemd unit in which this process runs. Can be used from any thread.
public enum CurrentUnit {
    /// The name of the unit, such as `web@1.service`, or `nil` without systemd. Commands in a terminal run in a
    /// `.scope` unit.
    public static var name: String? {
        var name: UnsafeMutablePointer<CChar>?
        defer { free(name) }
        guard holdfast_sd_pid_get_user_unit(0, &name) >= 0 || holdfast_sd_pid_get_unit(0, &name) >= 0 else {
            return nil
        }
        return name.map { String(cString: $0) }
    }

    /// Returns a credential from `LoadCredential=` or `SetCredential=`.
    ///
    /// systemd copies up to 1 MiB of credentials to memory when it starts the service. A reload does not renew them, so
    /// restart the service after a credential has changed.
    ///
    /// - Throws: `SystemdError` if the unit has no such credential.
    public static func credential(_ name: String) throws(SystemdError) -> [UInt8] {
        guard let directory = ProcessInfo.processInfo.environment["CREDENTIALS_DIRECTORY"],
            !name.utf8.contains(UInt8(ascii: "/")),
            let data = FileManager.default.contents(atPath: "\(directory)/\(name)")
        else {
            throw SystemdError(
                "there is no credential \"\(name)\": add it to the unit with LoadCredential=",
                code: ENOENT
            )
        }
        return Array(data)
    }
}

/// A failed request to systemd or to the journal.
public struct SystemdError: Error, Sendable, Hashable, CustomStringConvertible {
    /// The problem and its remedy.
    public let description: String
    /// The value of `errno` that describes the problem.
    public let code: Int32

    init(_ description: String, code: Int32 = EINVAL) {
        self.description = description
        self.code = code
    }
}
