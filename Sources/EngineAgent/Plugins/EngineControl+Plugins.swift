import DependencyEngine
import HoldfastWire

extension EngineControl {
    /// The states that can describe a plugin, with the most remarkable one first.
    private static let states: [ManifoldState] = [.parked, .backingOff, .stopping, .starting, .started, .waiting]

    /// Lists every plugin and instance for the command `engine plugins`.
    func pluginReport() async -> PluginReport {
        let (files, instances) = (self.plugins?.current, self.pluginInstances())
        let installed: [ManifoldReport] = await self.engine.report().manifolds.filter { $0.state != .unknown }
        let workers: [String: [ManifoldReport]] = Dictionary(grouping: installed) { worker in
            worker.name.enclosingPrefixes.first { instances[$0]?.hasScope == true } ?? worker.origin ?? ""
        }
        func entry(_ name: String, kind: String, file: ExternalWorkers.Version?, isOn: Bool) -> PluginReport.Loaded {
            PluginReport.Loaded(
                name: name,
                kind: kind,
                state: isOn ? self.state(of: workers[name] ?? []) : "off",
                manifolds: workers[name]?.map(\.name) ?? [],
                checksum: file.map { String($0.checksum, radix: 16) } ?? "",
                needsRestart: file?.needsRestart == true
            )
        }
        var report: PluginReport = .init(directory: files?.source.directory)
        for (name, file) in files?.versions ?? [:] where file.sharedObject == nil {
            report.loaded.append(entry(name, kind: "programs", file: file, isOn: true))
        }
        for instance in instances.values {
            let file: ExternalWorkers.Version? = instance.plugin.file.flatMap { files?.versions[$0] }
            // A rejected shared object can have valid settings.
            guard file != nil || instance.plugin.file == nil else { continue }
            let name: String = instance.hasScope ? instance.name : instance.plugin.origin
            report.loaded.append(
                entry(name, kind: file == nil ? "linked" : "shared object", file: file, isOn: instance.isOn)
            )
        }
        report.loaded.sort { $0.name < $1.name }
        report.refused = (files?.refused ?? []) + (files?.ignored ?? [])
        return report
    }

    private func state(of workers: [ManifoldReport]) -> String {
        if workers.contains(where: { $0.reason?.hasPrefix("quarantined") == true }) { return "quarantined" }
        return self.wording.name(of: Self.states.first { state in workers.contains { $0.state == state } } ?? .ready)
    }
}
