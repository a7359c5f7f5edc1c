import DependencyEngine
import DependencyEngineTesting
import Synchronization
import Testing

/// A motor that only one worker may use at a time.
final class Motor: Sendable {
    private let isUsed = Mutex(false)

    /// Waits until no other worker uses the motor.
    func reserve() async throws {
        while self.isUsed.withLock({ isUsed in
            defer { isUsed = true }
            return isUsed
        }) {
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    func release() { self.isUsed.withLock { $0 = false } }
}

extension Manifold {
    static func motor(_ motor: Motor) -> Manifold {
        .scoped(Resource<Motor>("motor")) { provide in
            try await motor.reserve()
            await provide(motor)
            motor.release()
        }
    }
}

@Suite(.timeLimit(.minutes(1))) struct DeviceRecipe {
    @Test("a worker waits until no other one uses its device")
    func exclusive() async throws {
        let motor = Motor()
        try await motor.reserve()
        try await withEngine([.motor(motor)]) { engine in
            try await until(engine) { $0["motor"]?.state == .starting }
            motor.release()
            try await until(engine) { $0["motor"]?.state == .ready }
        }
        try await motor.reserve()
    }
}
