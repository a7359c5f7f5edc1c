import Glibc
import Synchronization

/// Reports the state of this process to systemd, as `sd_notify(3)` describes. Does nothing if the environment
/// variable `NOTIFY_SOCKET` is not set. systemd sets this variable for services of type `notify`.
///
/// ```swift
/// ServiceNotifier().notify(.ready, .status("listening"))
/// ```
///
/// Can be used from any thread, because each call sends one datagram.
///
/// The product `HoldfastSystemd` connects any Swift service to systemd and the journal. An agent uses it automatically.
/// Its other main types are:
///
/// - `PassedDescriptor`: finds the sockets of a socket unit and stored descriptors by name.
/// - `CurrentUnit`: returns the name of the unit and its credentials.
/// - `LogSink` and `ServiceLogHandler`: a backend for swift-log that never blocks its caller.
/// - `JournalQuery`: reads and follows the journal.
///
/// To build the product, install `libsystemd-dev`. Your package can depend on Holdfast with `traits: []`.
/// `Tests/Support/Executables/SystemdProcess/main.swift` is a small program that uses the whole product.
///
/// `SystemdLibraryTests` checks the behaviour of systemd that these types describe. `make test ONLY=debian` runs these
/// tests with systemd 252, 254, 257 and that of Debian unstable.
public struct ServiceNotifier: Sendable {
    /// One piece of information for systemd.
    @nonexhaustive public enum State: Sendable, Hashable {
        /// The service has started. Services that depend on it may start now.
        case ready
        /// The service has begun to stop. This starts the stop time-out: systemd ends the service if it still runs
        /// after `TimeoutStopSec=`. So send this state only if the process will exit.
        case stopping
        /// The service is still working. Send this state at intervals shorter than `watchdogTimeout`, or systemd ends
        /// the service.
        case watchdog
        /// Asks systemd to allow this much more time, counted from now, for the current start, reload or stop. systemd
        /// also postpones its watchdog by this time, so send several short extensions instead of one long one.
        case extendTimeout(Duration)
        /// A line of text that `systemctl status` shows. The text is cut to about 2,000 bytes, because systemd drops a
        /// whole message of more than 4,096 bytes, including a `ready` in that message.
        case status(String)

        var assignment: String {
            switch self {
            case .ready: "READY=1"
            case .stopping: "STOPPING=1"
            case .watchdog: "WATCHDOG=1"
            case .extendTimeout(let duration):
                "EXTEND_TIMEOUT_USEC=\(UInt64(clamping: duration.attoseconds / 1_000_000_000_000))"
            case .status(let text):
                "STATUS="
                    + String(decoding: text.utf8.prefix(2_000), as: UTF8.self)
                    .split { $0.isNewline || $0 == "\0" }.joined(separator: " ")
            }
        }
    }

    /// Whether this process has reported `ready`, but not `stopping`.
    private static let isRunning = Atomic(false)

    /// Creates a notifier for the socket in the environment variable `NOTIFY_SOCKET`.
    public init() {}

    /// Sends all states in one message. Returns whether the message was sent.
    @discardableResult
    public func notify(_ states: State...) -> Bool {
        if states.contains(.ready) { Self.isRunning.store(true, ordering: .sequentiallyConsistent) }
        if states.contains(.stopping) { Self.isRunning.store(false, ordering: .sequentiallyConsistent) }
        return NotifyProtocol.send(states.map(\.assignment).joined(separator: "\n"))
    }

    /// Passes on to systemd, unchanged, an `sd_notify` message that another process has sent to this one.
    package func forward(_ message: String) { NotifyProtocol.send(message) }

    /// Blocks until systemd has processed all earlier messages, but at most for five seconds. Returns whether systemd
    /// has processed them.
    ///
    /// Call this in a child process of the service that exits right after it has sent a message. Once the sender has
    /// exited, systemd can no longer find out which unit the message belongs to.
    ///
    /// This method sends `BARRIER=1` in a separate message, because systemd ignores `READY=1` in a message that
    /// contains `BARRIER=1`.
    @discardableResult
    public func flush() -> Bool { NotifyProtocol.waitForBarrier(milliseconds: 5_000) }

    /// Gives systemd a copy of a descriptor, which the next process of this service finds in `PassedDescriptor.all`.
    ///
    /// The unit needs `FileDescriptorStoreMax=`. Returns whether the message was sent.
    ///
    /// - Throws: `SystemdError` unless the name has 1 to 255 printable ASCII characters and no colon.
    @discardableResult
    public func store(_ descriptor: Int32, as name: String) throws(SystemdError) -> Bool {
        try self.send("FDSTORE=1", name: name, descriptor: descriptor)
    }

    /// Makes systemd close the stored descriptors with this name. Returns whether the message was sent.
    ///
    /// - Throws: `SystemdError` unless the name has 1 to 255 printable ASCII characters and no colon.
    @discardableResult
    public func removeStored(_ name: String) throws(SystemdError) -> Bool {
        try self.send("FDSTOREREMOVE=1", name: name, descriptor: nil)
    }

    private func send(_ request: String, name: String, descriptor: Int32?) throws(SystemdError) -> Bool {
        guard (1...255).contains(name.utf8.count), name.utf8.allSatisfy({ (32..<127).contains($0) }),
            !name.contains(":")
        else {
            throw SystemdError("invalid name of a descriptor: use 1 to 255 printable ASCII characters without a colon")
        }
        return NotifyProtocol.send("\(request)\nFDNAME=\(name)", descriptor: descriptor)
    }

    /// Runs `reload`, and reports its beginning and its end, as a unit with `Type=notify-reload` requires.
    ///
    /// systemd considers a reload finished only when it receives `READY=1`, so this method sends that message even if
    /// `reload` throws an error. If the service has not reported `ready` yet, nothing is sent, because systemd would
    /// take `READY=1` to mean that the service has started.
    ///
    /// - Throws: the error of `reload`.
    public func reloading<Failure>(_ reload: () async throws(Failure) -> Void) async throws(Failure) {
        guard Self.isRunning.load(ordering: .sequentiallyConsistent) else { return try await reload() }
        var now = timespec()
        clock_gettime(CLOCK_MONOTONIC, &now)
        NotifyProtocol.send("RELOADING=1\nMONOTONIC_USEC=\(now.tv_sec * 1_000_000 + now.tv_nsec / 1_000)")
        defer {
            if Self.isRunning.load(ordering: .sequentiallyConsistent) { NotifyProtocol.send(State.ready.assignment) }
        }
        try await reload()
    }

    /// How long systemd waits for `State.watchdog` before it ends the service, or `nil` if the unit has no
    /// `WatchdogSec=`.
    public var watchdogTimeout: Duration? { NotifyProtocol.watchdogTimeout }
}
