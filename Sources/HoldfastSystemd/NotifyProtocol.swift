import Glibc
// Swift attributes `iovec` to this module.
internal import HoldfastCSystemd

/// The sender's side of the protocol in sd_notify(3). It does not use libsystemd, which a static program cannot load.
enum NotifyProtocol {
    /// The control message that passes one descriptor; see cmsg(3).
    private struct Rights {
        let length = MemoryLayout<cmsghdr>.size + MemoryLayout<Int32>.size
        let level = SOL_SOCKET
        let type = Int32(SCM_RIGHTS)
        let descriptor: Int32
    }

    /// Sends one datagram to the socket in `NOTIFY_SOCKET`. Returns whether it was sent.
    @discardableResult
    static func send(_ text: String, descriptor: Int32? = nil) -> Bool {
        guard let (address, size) = Self.variable("NOTIFY_SOCKET").flatMap(Self.address) else { return false }
        let sender = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard sender >= 0 else { return false }
        defer { close(sender) }
        let isConnected = withUnsafeBytes(of: address) {
            connect(sender, $0.bindMemory(to: sockaddr.self).baseAddress, size) == 0
        }
        guard isConnected else { return false }
        var (bytes, control) = (Array(text.utf8), descriptor.map { [Rights(descriptor: $0)] } ?? [])
        return bytes.withUnsafeMutableBytes { bytes in
            control.withUnsafeMutableBytes { control in
                var content = iovec(iov_base: bytes.baseAddress, iov_len: bytes.count)
                return withUnsafeMutablePointer(to: &content) { content in
                    var message = msghdr()
                    (message.msg_iov, message.msg_iovlen) = (content, 1)
                    (message.msg_control, message.msg_controllen) = (control.baseAddress, control.count)
                    while sendmsg(sender, &message, Int32(MSG_NOSIGNAL)) < 0 { if errno != EINTR { return false } }
                    return true
                }
            }
        }
    }

    /// Sends `BARRIER=1` with one end of a connection, and returns whether the receiver has closed it in time.
    static func waitForBarrier(milliseconds: Int32) -> Bool {
        var ends: [Int32] = [-1, -1]
        guard socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
            return false
        }
        defer { close(ends[0]) }
        let isSent = Self.send("BARRIER=1", descriptor: ends[1])
        close(ends[1])
        var hangUp = pollfd(fd: ends[0], events: 0, revents: 0)
        return isSent && poll(&hangUp, 1, milliseconds) > 0
    }

    /// The time in `WATCHDOG_USEC`, unless `WATCHDOG_PID` names another process; see sd_watchdog_enabled(3).
    static var watchdogTimeout: Duration? {
        guard let time = Self.variable("WATCHDOG_USEC").flatMap({ UInt64($0) }), (1 ..< .max).contains(time),
            Self.variable("WATCHDOG_PID").map({ pid_t($0) == getpid() }) ?? true
        else { return nil }
        return .microseconds(time)
    }

    /// Returns nil unless `name` is an absolute path or an abstract name, which begins with `@`, and fits an address.
    static func address(_ name: String) -> (sockaddr_un, size: socklen_t)? {
        var address = sockaddr_un()
        let capacity = MemoryLayout.size(ofValue: address.sun_path)
        let bytes = name.hasPrefix("@") ? [0] + name.utf8.dropFirst() : Array(name.utf8) + [0]
        guard name.hasPrefix("@") || name.hasPrefix("/"), bytes.count <= capacity else { return nil }
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: bytes) }
        return (address, socklen_t(MemoryLayout<sa_family_t>.size + bytes.count))
    }

    private static func variable(_ name: String) -> String? { getenv(name).map { String(cString: $0) } }
}
