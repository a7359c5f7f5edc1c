internal import CSystemd
import Glibc

/// A file descriptor that systemd has passed to this process, usually from a socket unit. See `sd_listen_fds(3)`.
public struct PassedSocket: Sendable, Hashable {
    /// The file descriptor. Child processes do not inherit it.
    public let descriptor: Int32
    /// The value of `FileDescriptorName=`. By default, this is the name of the socket unit.
    public let name: String

    /// Whether this is a TCP socket that listens for connections.
    public var isTCPListener: Bool {
        sd_is_socket_inet(self.descriptor, AF_UNSPEC, Int32(SOCK_STREAM.rawValue), 1, 0) > 0
    }

    /// All passed descriptors. Empty if the process was started without any. Can be used from any thread.
    public static let all: [PassedSocket] = {
        var names: UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>?
        let count = sd_listen_fds_with_names(0, &names)
        defer { free(names) }
        return (0..<max(count, 0)).map { index in
            let name = names?[Int(index)]
            defer { free(name) }
            return PassedSocket(descriptor: SD_LISTEN_FDS_START + index, name: name.map { String(cString: $0) } ?? "")
        }
    }()
}
