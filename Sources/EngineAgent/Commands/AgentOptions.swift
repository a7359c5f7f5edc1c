package import ArgumentParser
import CoreMetrics
package import DependencyEngine
import FoundationEssentials
import Glibc
import HoldfastCAgent
package import HoldfastCommandLine
package import HoldfastUtilities
import Logging

/// Makes a path absolute without resolving symbolic links. If the user has entered the working directory through a
/// symbolic link, such as a link named `current`, the result still contains that link.
package func absolutePath(_ path: String) -> String {
    guard !path.hasPrefix("/") else { return path }
    let real = FileManager.default.currentDirectoryPath
    let given = ProcessInfo.processInfo.environment["PWD"].flatMap {
        $0.hasPrefix("/") && realPath(of: $0) == real ? $0 : nil
    }
    let folder = given ?? real
    return path == "." ? folder : "\(folder == "/" ? "" : folder)/\(path)"
}

/// Returns the directory that systemd has set for an agent in an environment variable, such as `RUNTIME_DIRECTORY`. Nil
/// if this process has only inherited the variable from another service.
package func serviceDirectory(_ variable: String, of agent: String) -> String? {
    ProcessInfo.processInfo.environment[variable]?.split(separator: ":").map(String.init).first {
        $0.contains("/\(agent)")
    }
}

extension EngineConfiguration {
    /// Returns a copy for the engine whose end also ends this process.
    package func forAgent(_ option: ShutdownOption? = nil) -> Self {
        var configuration = self
        configuration.shutdownDeadline = option?.shutdownTimeout?.duration ?? self.shutdownDeadline
        configuration.endsContainer = holdfast_began_as_process_1()
        return configuration
    }
}

package struct ConfigOption<Unit: JournalUnit>: ParsableArguments, Sendable {
    @Option(
        name: .customLong("config"),
        help: ArgumentHelp(
            "The settings, a JSON file. (default: /etc/\(Unit.program).json if it exists)",
            valueName: "file"
        )
    )
    package var file: String?

    package init() {}

    package static var defaultPath: String? { ["/etc/\(Unit.program).json"].first { access($0, F_OK) == 0 } }

    package var path: String? { self.file ?? Self.defaultPath }
}

package struct StateOption: ParsableArguments, Sendable {
    @Option(
        help: ArgumentHelp(
            "Remember crashes, and what an operator has stopped, in this directory. (default: that of the service)",
            valueName: "directory"
        )
    )
    var state: String?

    package init() {}

    package func directory(of agent: String) -> String? { self.state ?? serviceDirectory("STATE_DIRECTORY", of: agent) }
}

package struct ListenOption: ParsableArguments, Sendable {
    @Option(
        name: .customLong("listen"),
        help: ArgumentHelp(
            "Serve /metrics, /health and an overview page, without a login. The default host is 127.0.0.1.",
            valueName: "[host:]port"
        ),
        transform: { try HostAndPort(UInt16($0) == nil ? $0 : "127.0.0.1:\($0)") }
    )
    package var address: HostAndPort?

    package init() {}
}

package struct ShutdownOption: ParsableArguments, Sendable {
    @Option(
        help: ArgumentHelp(
            "Exit within this time after the request to stop, such as 25s. Cancel what is too slow.",
            valueName: "duration"
        ),
        transform: DurationArgument.parse
    )
    var shutdownTimeout: DurationArgument?

    package init() {}

    package func validate() throws {
        if self.shutdownTimeout?.duration == .zero { throw ValidationError("--shutdown-timeout must be above zero") }
    }

    /// The words that pass this option on to another command.
    var arguments: [String] { self.shutdownTimeout.map { ["--shutdown-timeout", $0.defaultValueDescription] } ?? [] }
}

struct SettingsOption<Program: Agent>: ParsableArguments, Sendable {
    @OptionGroup var config: ConfigOption<UnitOption<Program>>
    @Option(
        help: ArgumentHelp(
            "Run the programs that the files in this directory declare. (default: \(Program.pluginDirectory ?? "none"))",
            valueName: "directory"
        )
    )
    var plugins: String?

    var path: String? { self.config.path }

    func makeEngine(
        _ settings: LoadedSettings<Program.Settings>,
        state: String? = nil,
        shutdown: ShutdownOption? = nil,
        selection: Selection = Selection([]),
        logger: Logger,
        metrics: (any MetricsFactory)? = nil
    ) async throws -> ConfiguredEngine<Program.Settings> {
        if let problem = Program.engineConfiguration.problem {
            throw ConfigurationError("engineConfiguration: \(problem)")
        }
        return try await ConfiguredEngine(
            Engine(configuration: Program.engineConfiguration.forAgent(shutdown), logger: logger, metrics: metrics),
            settings: settings,
            stateDirectory: state,
            linkedPlugins: Program.plugins,
            plugins: (self.plugins ?? Program.pluginDirectory).map { PluginSource(directory: $0) },
            protectsDeclarations: false,
            logger: logger,
            select: selection.apply,
            graph: { try Program.graph($0) }
        )
    }
}

struct RunOptions<Program: Agent>: ParsableArguments, Sendable {
    @OptionGroup var settings: SettingsOption<Program>
    @OptionGroup var listen: ListenOption
    @OptionGroup var shutdown: ShutdownOption
}

struct UnitOption<Program: Agent>: JournalUnit {
    static var program: String { Program.name }

    @Option(help: "Show only this unit, such as \(Program.name).service.")
    var unit: String?
}
