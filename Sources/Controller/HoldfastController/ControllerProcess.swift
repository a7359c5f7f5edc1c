import DependencyEngine
import EngineAgent
import Glibc
import HoldfastResources
import Leases
import Logging
import NIOCore
import NIOPosix
import Systemd
import Utilities

/// Runs a controller with the configuration at `path`, and then ends the process.
package func runController(configurationPath path: String) async -> Never {
    ControllerProcess.keepMemory()
    // New files are readable only by the user that runs the controller, because they contain secrets and leases.
    umask(0o077)
    let process = AgentProcess(name: "holdfastd", messageIDs: JournalEvents.messageIDs)
    await process.run {
        let configuration = try ControllerConfiguration.load(path: path)
        process.sink.level = configuration.logLevel
        process.logger.notice("starting version \(programVersion) with \(path)", metadata: ["event": "agent-started"])
        let agent = try await ControllerAgent(
            configuration: configuration,
            logger: process.logger,
            recordsFaults: true,
            droppedLogLines: { process.sink.droppedLines }
        )
        return ControllerProcess(agent: agent, path: path, process: process)
    }
}

private struct ControllerProcess: Supervised {
    let agent: ControllerAgent
    let path: String
    let process: AgentProcess

    var control: EngineControl { self.agent.control }

    func socketPath() async -> String? {
        // The socket belongs to the controller that has locked the data directory.
        guard (try? await self.agent.engine.ready(["data-directory"])) != nil else { return nil }
        return "\(self.agent.configuration.current.dataDirectory)/engine.socket"
    }

    /// A controller is ready without a leader, because an election may need other controllers that are started later.
    func status(_ report: EngineReport) async -> (isReady: Bool, text: String) {
        let address = await self.agent.engine.currentValue(of: .apiServer)?.address
        guard let address, let raft = await self.agent.engine.currentValue(of: .raft)?.status else {
            let problem = ["data-directory", "identity", "apiserver", "raft"].compactMap { report[$0] }.first(
                where: \.isFailing
            )?.lastError
            let worker = address == nil ? "apiserver" : "raft"
            return (
                false, problem.map { "waiting: \($0)" } ?? "\(worker) is not running: see 'holdfast logs \(worker)'"
            )
        }
        let role =
            raft.role == .leader
            ? "leader of term \(raft.term)" : raft.leader.map { "following controller \($0.id) in term \(raft.term)" }
        return (true, "serving on \(address); \(role ?? "no leader yet")")
    }

    func reload() throws -> String {
        let file = try ControllerConfiguration.load(path: self.path)
        let needsRestart = self.agent.reload(file)
        self.process.sink.level = file.logLevel
        if !needsRestart.isEmpty {
            self.process.logger.warning(
                "some changed settings take effect only after a restart: \(needsRestart.joined(separator: ", "))"
            )
        }
        return "log-level is \(file.logLevel), lease-transport is \(file.leaseTransport.rawValue)"
    }

    /// Waits for the API server and Raft. Raft does not have to run or to have a leader, because a restart would not help with that.
    func respond() async {
        for loop in self.agent.group.makeIterator() { try? await loop.submit {}.get() }
        await self.agent.engine.currentValue(of: .raft)?.ping()
    }

    /// A fatal error of a controller needs an operator, unless it has a status of its own.
    func exitStatus(after error: EngineError) -> Int32 {
        if case .fatal(_, let cause) = error, !(cause is any ExitStatusError) { EX_CONFIG } else { error.exitStatus }
    }

    /// Configures the C library so that it reuses most freed memory instead of returning it to the kernel.
    ///
    /// Each snapshot allocates and frees several megabytes. The kernel clears new memory before it can be used, and this would
    /// delay Raft's event loop. Free memory at the end of a thread's heap is still returned, because `releaseFreeMemory` cannot
    /// release it later.
    ///
    /// `mallopt` is looked up by name, because Swift's module for the C library does not declare it.
    static func keepMemory() {
        guard let symbol = dlsym(nil, "mallopt") else { return }
        let mallopt = unsafeBitCast(symbol, to: (@convention(c) (Int32, Int32) -> Int32).self)
        let (trimThreshold, mmapThreshold): (Int32, Int32) = (-1, -3)
        _ = mallopt(mmapThreshold, 32 << 20)
        _ = mallopt(trimThreshold, 4 << 20)
    }

}
