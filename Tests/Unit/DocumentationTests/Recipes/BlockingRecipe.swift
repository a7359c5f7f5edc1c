import DependencyEngine
import DependencyEngineTesting
import Logging
import Testing

/// Stands for a library whose calls block the thread. In this test, a value is always available.
struct Sensor: Sendable {
    func read(timeout: Duration) throws -> Double { 21.5 }
}

/// Reads a sensor with a library that blocks the thread.
struct Thermometer: Worker {
    let sensor: Sensor

    func run(_ context: WorkerContext) async throws {
        while !context.stop.isRequested {
            // This call blocks the thread for at most one second.
            let degrees = try self.sensor.read(timeout: .seconds(1))
            context.logger.debug("measured", metadata: ["degrees": "\(degrees)"])
            // Without this pause, the engine would warn that the worker uses its thread for too long.
            await Task.yield()
        }
    }
}

@Suite(.timeLimit(.minutes(1))) struct BlockingRecipe {
    @Test("a worker that blocks its thread for short times ends when the engine stops it")
    func stops() async throws {
        try await withEngine([Manifold("thermometer") { Thermometer(sensor: Sensor()) }]) { engine in
            try await engine.ready("thermometer")
        }
    }
}
