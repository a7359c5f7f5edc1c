package import HoldfastUtilities

/// The description of a service that `lease run`, program files and `Program` share, with the rules for its values.
package struct ServiceOptions: Sendable {
    /// The number of the stop signal. Nil if the user has named an unknown one.
    package var stopSignal: Int32?
    package var signalsAll: Bool
    package var address: String?
    package var device: String?
    /// Nil if there is no lease, or if an `Election` determines its terms.
    package var lease: ServiceLease?

    package init(
        stopSignal: Int32?,
        signalsAll: Bool,
        address: String? = nil,
        device: String? = nil,
        lease: ServiceLease? = nil
    ) {
        (self.stopSignal, self.signalsAll, self.address, self.device, self.lease) = (
            stopSignal, signalsAll, address, device, lease
        )
    }

    package var floatingAddress: FloatingAddress? {
        self.address.flatMap { FloatingAddress($0, device: self.device ?? "") }
    }

    /// The first option that is not valid, with the rest of a sentence that begins with its name.
    ///
    /// - Parameter spell: returns the name of an option as the user writes it.
    package func problem(spell: (String) -> String = { $0 }) -> (option: String, text: String)? {
        var rules = [
            (self.stopSignal != nil, "stop-signal", "must be the name of a signal, such as SIGINT or SIGRTMIN+3"),
            (
                self.address == nil || self.floatingAddress != nil, "address",
                "must be an IP address, such as 192.0.2.100 or 2001:db8::100/64"
            ),
            (self.address == nil || self.device != nil, "address", "requires \(spell("device")), such as eth0"),
            (self.device == nil || self.address != nil, "device", "requires \(spell("address"))"),
            ((1...15).contains(self.device?.utf8.count ?? 1), "device", "must have 1 to 15 characters"),
        ]
        if let lease = self.lease {
            rules += [
                ((1...64).contains(lease.slots), "slots", "must be 1 to 64"),
                ((0...100).contains(lease.priority), "priority", "must be 0 to 100"),
                (lease.grace ?? .seconds(1) >= .milliseconds(200), "grace", "must be at least 200ms"),
                (
                    !lease.requestsHandover || lease.priority > 0, "hand-over",
                    "requires a \(spell("priority")) of at least 1"
                ),
                (!lease.requestsHandover || lease.slots == 1, "hand-over", "does not work with \(spell("slots"))"),
                (self.address == nil || lease.slots == 1, "address", "does not work with \(spell("slots"))"),
                (self.address == nil || lease.duration >= .seconds(10), "address", "requires a lease of at least 10 s"),
            ]
        }
        return rules.first { !$0.0 }.map { ($1, $2) }
    }
}
