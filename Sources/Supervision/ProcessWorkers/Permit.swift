package import DependencyEngine
package import HoldfastUtilities

/// The right to run a program until a deadline that can move. A held lease is such a right.
package protocol Permit: Sendable {
    /// Variables for the program.
    var environment: [String: String] { get }
    var deadlines: ProgramDeadlines { get }
    /// Explains why a deadline has passed.
    var endReason: String { get }

    /// Calls `body` now and after each change of `deadlines`, until the task is cancelled.
    func followDeadlines(_ body: @Sendable (ProgramDeadlines) -> Void) async
    /// Gives up the right, even in a cancelled task. Takes a few seconds at most.
    func release() async
}

extension Permit {
    /// Runs `body`, which must not return before the program's last process has ended, and then releases the permit.
    func use<Value>(_ body: () async throws -> Value) async throws -> Value {
        let value: Value
        do { value = try await body() } catch {
            await self.release()
            throw error
        }
        await self.release()
        return value
    }
}

/// Implements the key `lease` of program plugins. An agent that has leases provides it.
package protocol ProgramLeases: Sendable {
    /// Returns a copy of `program` that runs only while it holds this lease.
    func program(_ program: Program, holding lease: String, on terms: ServiceLease) throws -> Program
}

extension Input where Self == Resource<any ProgramLeases> {
    package static var programLeases: Self { .init("program-leases") }
}
