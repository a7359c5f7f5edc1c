import Glibc
internal import HoldfastCSystemd

/// A file descriptor that systemd has passed to this process, either from a socket unit, or because an earlier process
/// of this service saved it with `ServiceNotifier.store`. See `sd_listen_fds(3)`.
public struct PassedDescriptor: Sendable, Hashable {
    /// The file descriptor. Child processes do not inherit it.
    public let descriptor: Int32
    /// The value of `FileDescriptorName=`. By default, this is the name of the socket unit.
    public let name: String

    /// Whether this is a TCP socket that listens for connections.
    public var isTCPListener: Bool {
        holdfast_sd_is_socket_inet(self.descriptor, AF_UNSPEC, Int32(SOCK_STREAM.rawValue), 1, 0) > 0
    }

    /// Returns the descriptors with this name.
    ///
    /// systemd 252 to 257 pass stored descriptors newest first. So find a descriptor by its name, and not by its
    /// position in `all`.
    public static func named(_ name: String) -> [PassedDescriptor] { self.all.filter { $0.name == name } }

    /// All passed descriptors. Empty if the process was started without any. Can be used from any thread.
    public static let all: [PassedDescriptor] = {
        var names: UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>?
        let count = holdfast_sd_listen_fds_with_names(0, &names)
        defer { free(names) }
        return (0..<max(count, 0)).map { index in
            let name = names?[Int(index)]
            defer { free(name) }
            return PassedDescriptor(
                descriptor: SD_LISTEN_FDS_START + index,
                name: name.map { String(cString: $0) } ?? ""
            )
        }
    }()
}
