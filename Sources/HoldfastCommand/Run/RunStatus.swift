import Dispatch
import FoundationEssentials
import Glibc
import HoldfastClient
import HoldfastCommandLine
import HoldfastUtilities
import HoldfastWire

/// The contents of the file for `lease run --status-file`. `docs/leases/lease-run.md` describes it.
struct RunStatus: Encodable {
    enum State: String, Encodable {
        case waiting, held, released, lost, unhealthy, busy, interrupted, failed, killed
    }

    /// One lease that the cluster has granted to `lease run`.
    struct Grant: Encodable {
        var lease: String
        var namespace: String
        var model: String?
        var holder: String
        var instance: String
        var token: UInt64
        var slot: Int

        var key: Lease { Lease(self.lease, namespace: self.namespace, model: self.model) }

        init(_ held: HeldLease, slot: Int) {
            (self.lease, self.namespace, self.model) = (held.lease.name, held.lease.namespace, held.lease.model)
            (self.holder, self.instance, self.token, self.slot) = (held.holder, held.instance, held.token, slot)
        }
    }

    private enum CodingKeys: String, CodingKey {
        case state, leases, reason
        case commandStatus = "command-status"
    }

    /// A serial queue that keeps the writes of the status file in order.
    private static let queue = DispatchQueue(label: "status file")

    var state: State
    var leases: [Grant] = []
    var reason: String?
    var commandStatus: Int32?

    /// Replaces a file atomically, or appends a line to a stream such as /dev/stderr. Does nothing if `path` is nil.
    func write(to path: String?) throws {
        guard let path else { return }
        try Self.queue.sync { try self.writeNow(to: path) }
    }

    /// Does the same as `write`, but never blocks the caller, and ignores errors.
    func writeInBackground(to path: String?) {
        guard let path else { return }
        Self.queue.async { try? self.writeNow(to: path) }
    }

    private func writeNow(to path: String) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        var file = stat()
        let isSpecial =
            path.hasPrefix("/dev/std") || path.hasPrefix("/dev/fd/") || path.hasPrefix("/proc/")
            || stat(path, &file) == 0 && file.st_mode & S_IFMT != S_IFREG
        // Others may read the file, and the whole instance would let them release the lease.
        var shown = self
        for index in shown.leases.indices {
            shown.leases[index].instance = PrivateInstance.shownPart(of: shown.leases[index].instance)
        }
        do {
            let line = try encoder.encode(shown) + [UInt8(ascii: "\n")]
            guard isSpecial else {
                return try line.write(to: URL(filePath: path).resolvingSymlinksInPath(), options: .atomic)
            }
            let descriptor = open(path, O_WRONLY | O_APPEND | O_NONBLOCK | O_NOCTTY | O_CLOEXEC)
            defer { close(descriptor) }
            guard Glibc.write(descriptor, Array(line), line.count) == line.count else { throw POSIXError(.EIO) }
        } catch {
            throw CommandError("cannot write the status file \(path): name a file in a directory that you can write to")
        }
    }
}

/// Prints messages of `lease run` without blocking the caller. Standard error can be a full pipe, for example to a
/// pager.
enum Notices {
    static let thread = SerialThread(name: "notices")

    static func print(_ message: String) {
        Self.thread.async { Terminal.write("holdfast: \(message.escapedForTerminal)\n", toStandardError: true) }
    }

    /// Blocks until all messages are printed, but at most for a second. Call this immediately before the process ends.
    static func flush() { Self.thread.flush(within: .seconds(1)) }
}
