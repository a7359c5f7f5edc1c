import DependencyEngine
import FoundationEssentials
import Glibc
import HoldfastController
import HoldfastLeases
import HoldfastUtilities
import HoldfastWire

/// The contents of a backup file.
package struct Backup: Sendable {
    let header: BackupHeader
    let state: LeaseState

    /// Reads the file. Blocks the calling thread.
    package init(path: String) throws { try self.init(Self.map(path), name: path) }

    static func map(_ path: String) throws(ConfigurationError) -> Data {
        if let file = BackupFile.map(path) { return file }
        guard access(path, R_OK) != 0 else {
            throw ConfigurationError("cannot read \(path) as a file: name a file that 'holdfast backup' has written")
        }
        let code = errno
        let remedy = code == EACCES ? "let user \(geteuid()) read the file" : "check the path"
        throw ConfigurationError("cannot read \(path) (\(String(cString: strerror(code)))): \(remedy)")
    }

    /// - Parameter name: the file's name in errors.
    init(_ contents: Data, name: String) throws {
        let file = try BackupFile(decoding: contents, name: name)
        self.header = file.header
        do {
            self.state = try file.snapshot.withUnsafeBytes(LeaseState.init(decodingInPlace:))
        } catch let error as LeaseCodecError {
            let remedy =
                error.code == .unknownVersion
                ? "restore it with the release that wrote it, and then upgrade" : "use another backup"
            throw ConfigurationError("\(name) cannot be restored (\(error)): \(remedy)")
        }
    }

    /// Returns the first state of a cluster that is restored at `now`, in microseconds since 1970.
    ///
    /// The new fencing tokens must exceed those that the old cluster has issued after the backup. That needs a correct
    /// clock, or a value of `tokensAbove` from the operator.
    ///
    /// - Parameter keepsAdministrator: false if the account `admin` gets a new token.
    func restored(tokensAbove: UInt64, now: UInt64, keepsAdministrator: Bool) throws -> LeaseState {
        let time = self.header.seconds * 1_000_000
        guard now >= time || tokensAbove > self.state.lastToken.rawValue else {
            throw ConfigurationError(
                "this host's clock is behind the time of the backup: correct the clock, or add "
                    + "--tokens-above with a token that the old cluster cannot have reached"
            )
        }
        let founding = Founding(date: now, tokensAbove: tokensAbove, salt: .random(in: .min ... .max))
        let members = (self.header.origin?.members ?? []).map {
            Restoration.Predecessor(address: $0.address, peerAddress: $0.peerAddress)
        }
        // Leave out the internal accounts that cannot log in; see `reservedAccountPrefix`.
        return self.state.restored(founding, backupDate: time, members: members) {
            (keepsAdministrator || $0 != ClusterBootstrap.administrator) && !$0.hasPrefix(reservedAccountPrefix)
        }
    }
}
