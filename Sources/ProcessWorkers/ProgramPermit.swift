package import DependencyEngine
package import HoldfastExternalPrograms

/// A permit that a guard can enforce for an external program. A held lease is such a permit. Thread-safe.
package protocol ProgramPermit: Permit {
    /// What a program that runs under this permit learns about it.
    var lease: LeaseEnvironment.Lease { get }
    /// The times by which programs that run under this permit must end. These times do not change when another holder
    /// requests the permit, so that the workers have time to stop in dependency order.
    var deadlines: ProgramDeadlines { get }

    /// Returns a stream with one element now, and another one after each change of `deadlines`.
    func changes() -> AsyncStream<Void>
}

extension Permits {
    /// The permits that apply to a program.
    package var forPrograms: [any ProgramPermit] { self.all.compactMap { $0 as? any ProgramPermit } }

    /// The earliest deadlines of all permits. Nil if there are no permits.
    package var deadlines: ProgramDeadlines? { ProgramDeadlines(earliestOf: self.forPrograms.map(\.deadlines)) }

    /// `.ending` if one of the permits is lost or requested, and otherwise `.held`. Nil if there are no permits.
    package var state: ProgramDeadlines.LeaseState? {
        self.all.isEmpty ? nil : self.all.contains(where: \.isEnding) ? .ending : .held
    }

    /// Explains why one of the `deadlines` has passed.
    package var endReason: String { self.forPrograms.min { $0.deadlines.stop < $1.deadlines.stop }?.endReason ?? "" }

    /// The environment variables of the permit that this worker holds. If the worker holds no permit itself but works
    /// under exactly one permit of another worker, these are the variables of that permit.
    package var environment: [String: String] {
        let (own, all) = ((self.own as? any ProgramPermit)?.lease, self.forPrograms.map(\.lease))
        return LeaseEnvironment(own: own.map { [$0] } ?? (all.count == 1 ? all : []), all: all).variables
    }
}
