import Glibc

/// The settings with which a program claims its lease. They come either from the options of `holdfast lease run`, or
/// from the program's entry in the configuration of `holdfast-agent`.
package struct ServiceLease: Sendable {
    package static let defaultDuration = Duration.seconds(30)
    package static let durations = Duration.seconds(2)...Duration.seconds(86_400)

    /// The store that the environment selects instead of a cluster of Holdfast, if any.
    package static var storeName: String? {
        getenv("HOLDFAST_LEASE_STORE").map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 }
    }

    /// Explains why a Lease of Kubernetes cannot have this name. A valid name is a DNS subdomain, and safe in a URL.
    package static func problem(ofKubernetesName name: String) -> String? {
        let isValid = name.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false).allSatisfy {
            label in
            let isAllowed = label.allSatisfy { (0x30...0x39).contains($0) || (0x61...0x7A).contains($0) || $0 == 0x2D }
            return isAllowed && !label.isEmpty && label.first != 0x2D && label.last != 0x2D
        }
        guard !isValid || name.utf8.count > 253 else { return nil }
        return
            "cannot be the name of a lease in Kubernetes: use at most 253 lower-case letters, digits, '-' and '.', with a letter or a digit at both ends"
    }

    package var duration: Duration
    /// The name under which the service holds the lease. Nil means the default name.
    package var holder: String?
    /// A text that others can read while the service holds the lease.
    package var value: String?
    package var priority = 0
    package var requestsHandover = false
    package var slots = 1
    package var grace: Duration?

    package init(
        duration: Duration,
        holder: String?,
        value: String?,
        priority: Int,
        requestsHandover: Bool,
        slots: Int,
        grace: Duration?
    ) {
        (self.duration, self.holder, self.value, self.priority) = (duration, holder, value, priority)
        (self.requestsHandover, self.slots, self.grace) = (requestsHandover, slots, grace)
    }
}
