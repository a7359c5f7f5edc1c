package import DependencyEngine
import FoundationEssentials
import Glibc
import HoldfastCCrash
import HoldfastUtilities
package import Logging

/// Remembers across restarts which workers have crashed the process, and which ones an operator has parked. Keeps the
/// affected workers parked; see `Manifold.quarantinable()`.
///
/// Pass it to `EngineControl` and `ExternalWorkers`. Thread-safe.
package struct FaultHistory: Sendable {
    private let file: URL
    private let logger: Logger
    private let wording: any AgentWording
    private let record = Locked(FaultRecord())
    /// The content of the file. It has its own lock, so that the engine never waits for the disk.
    private let saved = Locked(FaultRecord())
    /// Whether the file may exist, but could not be read. It is then unknown which workers must stay parked. So all
    /// quarantinable workers begin as parked, and the file is not overwritten.
    private let isUnknown: Bool

    /// Reads the files `faults.json` and `last-crash` in `directory`, and begins to record crashes. Call this once,
    /// before installing manifolds.
    package init(directory: String, engine: Engine, wording: any AgentWording = StandardWording(), logger: Logger) async
    {
        self.wording = wording
        self.file = URL(filePath: directory).appending(path: "faults.json")
        self.logger = logger
        do {
            let record = try JSONDecoder().decode(FaultRecord.self, from: Data(contentsOf: self.file))
            for copy in [self.record, self.saved] { copy.withLock { $0 = record } }
            self.isUnknown = false
        } catch {
            self.isUnknown = !isMissing(path: self.file.path)
            if self.isUnknown {
                let cause = error is DecodingError ? "it is damaged" : error.readableText
                logger.error(
                    "cannot read \(self.file.path) (\(cause)), so it is unknown what must stay stopped: repair the file, or delete it to start everything. Then restart the agent"
                )
            }
        }
        self.readCrash(from: "\(directory)/last-crash")
        holdfast_attribute_crashes("\(directory)/last-crash")
        await engine.runner.parkOnInstall(self.parkReason)
    }

    var current: FaultRecord { self.record.withLock { $0 } }

    /// Changes the record, and blocks until it is saved. Returns false if that fails, and the log then says why.
    @discardableResult
    func update(_ change: (inout FaultRecord) -> Void) -> Bool {
        self.saved.withLock { saved in
            self.record.withLock(change)
            guard !self.isUnknown else {
                self.logger.error("cannot save the change: repair or delete \(self.file.path), and restart the agent")
                return false
            }
            guard self.current != saved else { return true }
            do {
                try JSONEncoder().encode(self.current).write(to: self.file, options: .atomic)
                saved = self.current
                return true
            } catch {
                self.logger.error(
                    "cannot write \(self.file.path), check its disk and permissions: \(error.readableText)"
                )
                return false
            }
        }
    }

    /// Records the checksum of a plugin that is about to be loaded. Crashes of earlier versions no longer count.
    package func setVersion(_ checksum: UInt64, of plugin: String) {
        self.update { $0.setVersion(checksum, of: plugin) }
    }

    /// Returns why a plugin must not be loaded, if its code has repeatedly crashed the process outside any of its
    /// workers. Otherwise returns nil.
    package func quarantineReason(of plugin: String) -> String? {
        self.current.quarantineReason(of: plugin, plugin: plugin)
    }

    /// Describes the latest crash of a worker, unless it is older than a day.
    func lastCrash(of worker: Explanation) -> String? {
        let crash = self.current.crashes(of: worker.name, plugin: worker.origin).last { $0.time > Date() - 86_400 }
        return crash.map { "\($0.worker ?? $0.plugin ?? "") last crashed the agent at \($0.time.formatted(.iso8601))" }
    }

    private func readCrash(from path: String) {
        guard
            let lines = try? String(contentsOfFile: path, encoding: .utf8).split(
                separator: "\n",
                maxSplits: 2,
                omittingEmptySubsequences: false
            ),
            lines.count == 3,
            let time = try? FileManager.default.attributesOfItem(atPath: path)[.modificationDate] as? Date
        else { return }
        let names = lines.map { $0.isEmpty ? nil : String($0) }
        let (plugin, worker) = (names[1], names[2])
        var metadata: Logger.Metadata = ["event": "crashed"]
        metadata["manifold"] = worker.map { "\($0)" }
        let signal = lines[0] == "00" ? "it called exit" : String(cString: strsignal(Int32(lines[0]) ?? 0))
        self.logger.error(
            "\(worker ?? plugin ?? "code outside all workers") crashed the agent at \(time.formatted(.iso8601)): \(signal)",
            metadata: metadata
        )
        self.update { $0.addCrash(worker: worker, plugin: plugin, at: time) }
        unlink(path)
    }

    @Sendable private func parkReason(of worker: String, plugin: String?, isQuarantinable: Bool) -> String? {
        // The agent may be unable to work without its other workers, so they start.
        if self.isUnknown, isQuarantinable {
            return "may have been \(self.wording.parkedText): repair or delete \(self.file.path), and restart the agent"
        }
        let quarantine = isQuarantinable ? self.current.quarantineReason(of: worker, plugin: plugin) : nil
        guard
            let reason = quarantine
                ?? self.current.parkReason(of: worker, wording: self.wording)
        else {
            return nil
        }
        self.logger.log(
            level: quarantine == nil ? .warning : .error,
            "\(self.wording.line(forSavedPark: worker, reason: reason))",
            metadata: ["event": quarantine == nil ? "parked" : "quarantined", "manifold": "\(worker)"]
        )
        return reason
    }
}
