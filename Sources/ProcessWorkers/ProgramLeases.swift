package import DependencyEngine
package import HoldfastExternalPrograms
import HoldfastUtilities

/// The information about a program that is needed to wait for its lease.
package struct PermitRequest: Sendable {
    /// The longest time for which the program can keep the lease if it never becomes healthy.
    package let timeToFail: Duration
    /// Returns why this host could not run the program now, or nil if it could. It can block.
    package let hostProblem: @Sendable () -> String?
    /// Called with a description of what the program waits for, and with whether another copy of the program holds the
    /// lease.
    package let onWait: @Sendable (String, _ isActiveElsewhere: Bool) -> Void
}

/// Lets a program that declares `lease:` in its file run only while it holds that lease. An agent provides this if it
/// can connect to a cluster.
package protocol ProgramLeases: Sendable {
    /// Keeps the records of scheduled jobs where the leases are. Nil in a controller, which runs no such jobs.
    var records: (any JobRecordStore)? { get }

    /// Returns a copy of `program` that runs only while it holds this lease.
    func program(_ program: Program, holding lease: String, on terms: ServiceLease) throws -> Program
}

extension ProgramLeases {
    package var records: (any JobRecordStore)? { nil }
}

extension Input where Self == Resource<any ProgramLeases> {
    package static var programLeases: Self { .init("program-leases") }
}
