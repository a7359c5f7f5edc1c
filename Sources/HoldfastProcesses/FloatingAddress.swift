import Glibc
import HoldfastCProcess
import HoldfastUtilities

/// An IPv4 or IPv6 address that is assigned to a host only while that host runs a program under a lease. The methods
/// can block.
package struct FloatingAddress: Sendable {
    /// The longest lifetime that the address gets at each renewal, in seconds. The kernel removes the address when its
    /// lifetime is over. The lifetime must be short, because the kernel does not count the time while the host is
    /// suspended.
    private static let longestLifetime: Int64 = 5

    let text: String
    let device: String
    private let bytes: [UInt8]
    private let prefix: Int32

    /// Returns nil unless `text` is an address, with an optional prefix length.
    package init?(_ text: String, device: String) {
        let parts = text.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        var bytes = [UInt8](repeating: 0, count: text.contains(":") ? 16 : 4)
        guard inet_pton(bytes.count == 16 ? AF_INET6 : AF_INET, String(parts[0]), &bytes) == 1,
            let prefix = parts.count == 2 ? Int(parts[1]) : 8 * bytes.count, (1...8 * bytes.count).contains(prefix)
        else { return nil }
        (self.text, self.device, self.bytes, self.prefix) = (text, device, bytes, Int32(prefix))
    }

    /// Why this host could not use the address now, or nil if it could. A host with a problem must not take the lease
    /// from another host.
    package var problem: String? {
        do {
            try self.require(holdfast_check_link(self.device))
            try self.require(holdfast_check_address_rights(self.bytes, self.bytes.count))
            return nil
        } catch { return error.description }
    }

    /// Removes the address if this host has it. If that fails, waits until it has expired.
    package func remove() {
        if holdfast_remove_address(self.bytes, self.bytes.count) != 0 { sleep(UInt32(Self.longestLifetime + 2)) }
    }

    /// Adds or renews the address with a lifetime that ends before `deadline`. Returns whether the address had to be
    /// added.
    fileprivate func renew(until deadline: Uptime) throws(LaunchError) -> Bool {
        try self.require(holdfast_check_link(self.device))
        // End the lifetime at least 1.5 s before the deadline, because the kernel can remove an expired address more
        // than a second late.
        func lifetime() -> Int64 {
            min((deadline - .sinceBoot() - .milliseconds(1_500)).components.seconds, Self.longestLifetime)
        }
        var wasMissing: Bool?
        while case let seconds = lifetime(), seconds > 0 {
            var isNew = false
            try self.require(
                holdfast_add_address(self.device, self.bytes, self.bytes.count, self.prefix, UInt32(seconds), &isNew)
            )
            wasMissing = wasMissing ?? isNew
            // Repeat if the lifetime that was just set is now too long for the deadline. This happens if this process
            // was suspended after it had read the clock.
            if lifetime() == seconds { return wasMissing == true }
        }
        if wasMissing != nil || .sinceBoot() >= deadline { self.remove() }
        return false
    }

    fileprivate func announce() { holdfast_announce_address(self.device, self.bytes, self.bytes.count) }

    private func require(_ code: Int32) throws(LaunchError) {
        guard code != 0 else { return }
        let problem =
            switch code {
            case ENETDOWN: "the link of \(self.device) is down"
            case ENODEV: "there is no device \(self.device); 'ip link' lists them"
            case EPERM: "run this as root, or with CAP_NET_ADMIN and CAP_NET_RAW"
            case EAFNOSUPPORT: "allow AF_NETLINK, AF_PACKET and AF_INET6 in the unit's RestrictAddressFamilies="
            default: String(cString: strerror(code))
            }
        throw LaunchError("cannot use the address \(self.text): \(problem)")
    }
}

/// Keeps renewing a floating IP address from inside a program's guard process. The renewals run on another thread,
/// because they can block on the kernel's network lock, and the guard must always be able to stop the program on time.
struct AddressKeeper {
    private static let announcementCount = 3

    private let address: FloatingAddress
    private let thread = SerialThread(name: "address")
    private let state = Locked((announcements: Self.announcementCount, problem: String?.none))
    private var nextRenewal = Uptime.zero
    private var deadline: Uptime
    private var isRemoved = false

    /// Adds the address to the network device. Call this before the program starts, because the program could use up
    /// the limit of threads.
    init(_ address: FloatingAddress, until deadline: Uptime) throws(LaunchError) {
        (self.address, self.deadline) = (address, deadline)
        guard self.thread.start() else { throw LaunchError("cannot start a thread for the address", EAGAIN) }
        // Remove the address first, because another program may have added it permanently, without a lifetime.
        address.remove()
        guard try address.renew(until: deadline) else {
            throw LaunchError("the lease is too short for an address: use at least 10 s")
        }
    }

    /// Why the address cannot be used any more.
    var problem: String? { self.state.withLock { $0.problem } }

    /// Renews the address once a second, and after each change of the deadline. Call this at least twice a second.
    mutating func keep(until deadline: Uptime) {
        guard !self.isRemoved, exchange(&self.deadline, with: deadline) != deadline || .sinceBoot() >= self.nextRenewal
        else { return }
        self.nextRenewal = .sinceBoot() + .milliseconds(750)
        self.thread.async { [address, state] in
            do {
                let isNew = try address.renew(until: deadline)
                let isDue = state.withLock { state in
                    if isNew { state.announcements = Self.announcementCount }
                    state.announcements -= 1
                    return state.announcements >= 0
                }
                if isDue, .sinceBoot() < deadline { address.announce() }
            } catch { state.withLock { $0.problem = "\(error)" } }
        }
    }

    mutating func beginRemoval() {
        if !exchange(&self.isRemoved, with: true) { self.thread.async { [address] in address.remove() } }
    }

    /// Blocks until the address is gone.
    mutating func remove() {
        self.beginRemoval()
        self.thread.flush(within: .seconds(86_400))
    }
}
