// swift-tools-version: 6.2.3
import PackageDescription

/// Contributors and CI set this variable. Without it, a new warning of a newer compiler does not stop the build.
let isStrict = Context.environment["HOLDFAST_STRICT"] == "1"

let settings: [SwiftSetting] =
    [
        .enableUpcomingFeature("ExistentialAny"),
        .enableUpcomingFeature("MemberImportVisibility"),
        .enableUpcomingFeature("InternalImportsByDefault"),
        .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    ] + (isStrict ? [.treatAllWarnings(as: .error, .when(traits: ["Controller"]))] : [])

/// The quick build of `Scripts/debug-build` indexes only the tests.
let indexSettings: [SwiftSetting] =
    Context.environment["HOLDFAST_INDEX_STORE"].map { [.unsafeFlags(["-index-store-path", $0])] } ?? []

// MARK: Dependencies by the name of their product

/// A product that the engine does not need. SwiftPM does not download its package unless `Controller` or one of
/// `traits` is enabled.
func optionalProduct(_ name: String, _ package: String, traits: String...) -> Target.Dependency {
    .product(name: name, package: package, condition: .when(traits: Set(traits + ["Controller"])))
}

/// A system library that only the controller needs. SwiftPM does not search for it if the trait is disabled.
func controllerSystemLibrary(_ name: String) -> Target.Dependency {
    .target(name: name, condition: .when(traits: ["Controller"]))
}

let argumentParser = optionalProduct("ArgumentParser", "swift-argument-parser", traits: "EngineAgent")
let deque = Target.Dependency.product(name: "DequeModule", package: "swift-collections")
let elf = controllerSystemLibrary("HoldfastCElf")
let heap = Target.Dependency.product(name: "HeapModule", package: "swift-collections")
let histogram = optionalProduct("Histogram", "hdrhistogram-swift")
let lifecycle = Target.Dependency.product(name: "ServiceLifecycle", package: "swift-service-lifecycle")
let lifecycleTestKit = Target.Dependency.product(
    name: "ServiceLifecycleTestKit",
    package: "swift-service-lifecycle"
)
let logging = Target.Dependency.product(name: "Logging", package: "swift-log")
let metrics = Target.Dependency.product(name: "CoreMetrics", package: "swift-metrics")
let metricsTestKit = Target.Dependency.product(name: "MetricsTestKit", package: "swift-metrics")
let nioCore = optionalProduct("NIOCore", "swift-nio", traits: "Client", "EngineAgent")
let nioEmbedded = optionalProduct("NIOEmbedded", "swift-nio")
let nioHTTP1 = optionalProduct("NIOHTTP1", "swift-nio", traits: "Client", "EngineAgent")
let nioPosix = optionalProduct("NIOPosix", "swift-nio", traits: "Client", "EngineAgent")
let nioSSL = optionalProduct("NIOSSL", "swift-nio-ssl", traits: "Client")
let nioWebSocket = optionalProduct("NIOWebSocket", "swift-nio", traits: "Client")
let openSSL = controllerSystemLibrary("HoldfastCOpenSSL")
let raft = controllerSystemLibrary("HoldfastCRaft")
let sqlite = controllerSystemLibrary("HoldfastCSQLite")
let systemd = Target.Dependency.target(name: "HoldfastCSystemd")
let unixSignals = Target.Dependency.product(name: "UnixSignals", package: "swift-service-lifecycle")
let zlib = controllerSystemLibrary("HoldfastCZlib")

// MARK: Kinds of targets

/// Shared objects use the engine of the controller, and recognize its build by the id.
let forPlugins: [LinkerSetting] = [.unsafeFlags(["-Xlinker", "--export-dynamic", "-Xlinker", "--build-id=sha1"])]

/// Links the Swift runtime into one program. SwiftPM's `--static-swift-stdlib` would apply to the controller too, whose
/// plugins need the shared runtime. The two libraries belong to the static FoundationEssentials. Without exported
/// symbols, lld removes unused code.
let forQuickStart: [LinkerSetting] = [
    .unsafeFlags(
        [
            "-static-stdlib", "-l_FoundationCShims", "-l_FoundationCollections", "-use-ld=lld", "-Xlinker",
            "--no-export-dynamic", "-Xlinker", "-znow",
        ],
        .when(configuration: .release)
    )
]

/// `make setup` puts libraft into this folder.
let forRaft: [LinkerSetting] = [.unsafeFlags(["-L", "\(Context.packageDirectory)/.build-tools/libraft"])]

/// The products whose names have no prefix.
let unprefixedNames = [
    "ControllerServices", "DependencyEngine", "DependencyEngineTesting", "DependencyEngineTools", "EngineAgent",
    "EnginePlugins", "leaseclaimer", "ProcessWorkers",
]

let otherNames = [
    "Sources/holdfastd": "HoldfastController",
    "Sources/holdfastd/Commands": "holdfastd",
    "Sources/HoldfastCommandLine": "HoldfastCommandLineSupport",
]

/// A target has the name of its folder with a prefix, because the modules of all packages in a build need different
/// names.
func name(of path: String) -> String {
    if let name = otherNames[path] { return name }
    let folder = path.split(separator: "/").suffix(1).joined()
    if unprefixedNames.contains(folder) || folder.lowercased().hasPrefix("holdfast") { return folder }
    return (folder.first?.isLowercase == true ? "holdfast-" : "Holdfast") + folder
}

func library(
    _ path: String,
    _ dependencies: [Target.Dependency] = [],
    exclude: [String] = [],
    linking: [LinkerSetting] = []
) -> Target {
    .target(
        name: name(of: path),
        dependencies: ["HoldfastUtilities"] + dependencies,
        path: path,
        exclude: exclude,
        swiftSettings: settings,
        linkerSettings: linking
    )
}

/// One worker: its manifold and its worker, in a folder of its own.
func manifold(_ folder: String, _ dependencies: [Target.Dependency] = []) -> Target {
    .target(
        name: "Holdfast\(folder)Manifold",
        dependencies: [
            "HoldfastResources", "HoldfastConsensus", "DependencyEngine", "HoldfastTiming", "HoldfastUtilities",
            logging,
        ]
            + dependencies,
        path: "manifolds/\(folder)",
        swiftSettings: settings
    )
}

func executable(_ path: String, _ dependencies: [Target.Dependency], linking: [LinkerSetting] = []) -> Target {
    .executableTarget(
        name: name(of: path),
        dependencies: ["HoldfastUtilities"] + dependencies,
        path: path,
        swiftSettings: settings,
        linkerSettings: linking
    )
}

func tests(_ name: String, in folder: String, _ dependencies: [Target.Dependency], exclude: [String] = []) -> Target {
    .testTarget(
        name: name,
        dependencies: ["HoldfastTestSupport", "HoldfastUtilities"] + dependencies,
        path: "Tests/\(folder)",
        exclude: exclude,
        swiftSettings: settings + indexSettings
    )
}

// MARK: The package

let package = Package(
    name: "holdfast",
    // On macOS, only the engine, its tools and its test helpers compile, and only without the default trait.
    platforms: [.macOS(.v15)],
    products: [
        .library(name: "DependencyEngine", targets: ["DependencyEngine"]),
        .library(name: "DependencyEngineTools", targets: ["DependencyEngineTools"]),
        .library(name: "DependencyEngineTesting", targets: ["DependencyEngineTesting"]),
        .library(
            name: "EngineAgent",
            targets: ["EngineAgent", "DependencyEngine", "ProcessWorkers"]
        ),
        .library(name: "ProcessWorkers", targets: ["ProcessWorkers"]),
        .library(name: "ControllerServices", targets: ["ControllerServices"]),
        .library(name: "HoldfastSystemd", targets: ["HoldfastSystemd"]),
        .library(name: "HoldfastClient", targets: ["HoldfastClient"]),
        .library(name: "HoldfastLeadership", targets: ["HoldfastLeadership", "ProcessWorkers"]),
        .executable(name: "holdfastd", targets: ["holdfastd"]),
        .executable(name: "holdfast", targets: ["holdfast"]),
        .executable(name: "holdfast-agent", targets: ["holdfast-agent"]),
    ],
    traits: [
        .default(enabledTraits: ["Controller"]),
        // No trait enables others. SwiftPM 6.3.1 would pass their flags in a random order, and so rebuild needlessly.
        .trait(name: "Controller", description: "The controller holdfastd, its commands and all libraries."),
        .trait(name: "EngineAgent", description: "The library that turns a graph of workers into a service."),
        .trait(name: "Client", description: "The client library for leases."),
    ],
    dependencies: [
        // The engine needs these packages. The versions are the oldest that work, to avoid conflicts with the needs of
        // other packages. Each comment names what the engine uses from that version.
        .package(url: "https://github.com/apple/swift-collections", from: "1.1.0"),  // `Heap`
        .package(url: "https://github.com/apple/swift-log", from: "1.14.0"),  // `withLogger`
        .package(url: "https://github.com/apple/swift-metrics", from: "2.7.0"),  // `Counter(label:dimensions:factory:)`
        // Earlier versions can crash during a shutdown, or skip a service whose shutdown is requested before it runs.
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),

        // Only the traits need these packages.
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.37.6"),
    ],
    targets: [
        // Support: general code, and the few values that several groups of modules share
        .systemLibrary(
            name: "HoldfastCOpenSSL",
            path: "Sources/HoldfastCOpenSSL",
            pkgConfig: "libcrypto",
            providers: [.apt(["libssl-dev"])]
        ),
        .systemLibrary(name: "HoldfastCElf", path: "Sources/HoldfastCElf"),
        .systemLibrary(name: "HoldfastCRaft", path: "Sources/HoldfastCRaft"),
        .systemLibrary(
            name: "HoldfastCSQLite",
            path: "Sources/HoldfastCSQLite",
            pkgConfig: "sqlite3",
            providers: [.apt(["libsqlite3-dev"])]
        ),
        .systemLibrary(
            name: "HoldfastCZlib",
            path: "Sources/HoldfastCZlib",
            pkgConfig: "zlib",
            providers: [.apt(["zlib1g-dev"])]
        ),
        // Without `pkgConfig`, packages that do not use this library get no warning if it is missing.
        .systemLibrary(name: "HoldfastCSystemd", path: "Sources/HoldfastCSystemd"),
        .systemLibrary(name: "HoldfastCYAML", path: "Sources/HoldfastCYAML"),
        .target(name: "HoldfastCCrash", path: "Sources/HoldfastCCrash"),
        .target(name: "HoldfastCFileIdentity", path: "Sources/HoldfastCFileIdentity"),
        .target(
            name: "HoldfastUtilities",
            dependencies: [heap],
            path: "Sources/HoldfastUtilities",
            swiftSettings: settings
        ),
        library("Sources/HoldfastWire/APIMessages"),
        library("Sources/HoldfastExternalPrograms"),
        library("Sources/HoldfastConsensus/Formats"),
        library("Sources/HoldfastWire/Backups", ["HoldfastAPIMessages"]),
        library("Sources/HoldfastLeases/Fairness", [deque, heap]),
        library("Sources/HoldfastCommandLine", [argumentParser]),
        library("Sources/HoldfastWire/JSON", [nioCore]),
        library("Sources/HoldfastWire/Listening", [logging, nioCore, nioPosix]),
        library("Sources/HoldfastUtilities/Timing"),
        library("Sources/HoldfastWire/Prometheus", [metrics]),
        library("Sources/HoldfastRPC", ["HoldfastJSON", nioCore, nioHTTP1, nioPosix, nioSSL, nioWebSocket]),
        library(
            "Sources/HoldfastController/RPCServer",
            [
                "HoldfastFairness", "HoldfastJSON", "HoldfastListening", "HoldfastRPC", deque, heap, logging, nioCore,
                nioHTTP1, nioPosix, nioSSL,
                nioWebSocket,
            ]
        ),
        library("Sources/HoldfastSystemd", ["HoldfastExternalPrograms", logging, systemd]),

        // Engine
        library(
            "Sources/DependencyEngine",
            ["HoldfastCCrash", deque, lifecycle, lifecycleTestKit, logging, metrics, unixSignals]
        ),
        library("Sources/DependencyEngineTools", ["DependencyEngine", heap]),
        library("Sources/DependencyEngineTesting", ["DependencyEngine", logging]),

        // Supervision: the process around an engine
        .target(name: "HoldfastCAgent", path: "Sources/HoldfastCAgent"),
        .target(name: "HoldfastCProcess", path: "Sources/HoldfastCProcess"),
        .target(name: "HoldfastCWorkerGuard", path: "Sources/HoldfastCWorkerGuard"),
        library("Sources/HoldfastProcesses", ["HoldfastExternalPrograms", "HoldfastCProcess"]),
        library(
            "Sources/ProcessWorkers",
            [
                "HoldfastExternalPrograms",
                "HoldfastCProcess", "HoldfastCWorkerGuard", "DependencyEngine", "HoldfastProcesses", deque, logging,
                nioCore, nioPosix,
            ]
        ),
        library(
            "Sources/EngineAgent/Settings",
            ["DependencyEngine", "HoldfastCommandLineSupport", "HoldfastJSON", logging]
        ),
        library(
            "Sources/EngineAgent/StackFiles",
            [
                "DependencyEngine", "HoldfastCYAML", "HoldfastCommandLineSupport", "HoldfastExternalPrograms",
                "HoldfastJSON",
                "HoldfastProcesses", "HoldfastSettings", "ProcessWorkers", logging,
            ]
        ),
        library(
            "Sources/HoldfastCommandLine/AgentCommands",
            [
                "HoldfastAPIMessages", "HoldfastCommandLineSupport", "HoldfastJSON", "HoldfastSystemd", argumentParser,
                nioCore, nioPosix,
            ]
        ),
        library(
            "Sources/EngineAgent",
            [
                "HoldfastExternalPrograms",
                "HoldfastAPIMessages", "HoldfastAgentCommands", "HoldfastCommandLineSupport", "HoldfastCProcess",
                "DependencyEngine", "DependencyEngineTools", "HoldfastJSON",
                "HoldfastCAgent", "HoldfastCCrash", "HoldfastListening", "HoldfastSettings", "HoldfastStackFiles",
                "HoldfastProcesses",
                "ProcessWorkers", "HoldfastPrometheus",
                "HoldfastSystemd",
                argumentParser,
                logging, metrics, nioCore, nioHTTP1, nioPosix, unixSignals,
            ]
        ),

        // Core: no I/O, clock, task, lock or logger
        library("Sources/HoldfastLeases", ["HoldfastFormats", deque, heap]),
        library("Sources/HoldfastHolding", [deque]),
        library(
            "Sources/HoldfastLeases/FlowControl",
            ["HoldfastConsensus", "HoldfastFairness", "HoldfastFormats", "HoldfastLeases", heap]
        ),
        library("Sources/HoldfastConsensus", ["HoldfastFormats", deque, raft], linking: forRaft),

        // Client
        library(
            "Sources/HoldfastClient",
            [
                "HoldfastExternalPrograms",
                "HoldfastAPIMessages", "HoldfastHolding", "HoldfastJSON", "HoldfastRPC", "HoldfastTiming", deque,
                logging,
                metrics, nioCore, nioPosix, nioSSL,
            ]
        ),
        library(
            "Sources/HoldfastLeadership",
            ["HoldfastExternalPrograms", "DependencyEngine", "HoldfastClient", "ProcessWorkers", logging]
        ),

        // Controller
        library("Sources/HoldfastController/LogStore", ["HoldfastCFileIdentity", "HoldfastConsensus", sqlite, zlib]),
        library("Sources/HoldfastController/ClusterIdentity", ["HoldfastFormats", "HoldfastJSON", nioSSL, openSSL]),
        library(
            "Sources/HoldfastController/PeerLink",
            [
                "HoldfastFormats", "HoldfastClusterIdentity", "HoldfastJSON", "HoldfastRPC", "HoldfastRPCServer",
                logging, nioCore, nioHTTP1,
                nioPosix, nioSSL,
            ]
        ),
        library(
            "Sources/HoldfastController/Resources",
            [
                "HoldfastAPIMessages", "HoldfastClusterIdentity", "HoldfastConsensus", "DependencyEngine",
                "HoldfastFlowControl", "HoldfastFormats", "HoldfastJSON", "HoldfastLeases",
                "HoldfastPeerLink", "HoldfastTiming", nioCore,
            ]
        ),
        library(
            "Sources/HoldfastController/LeaseRoutes",
            [
                "HoldfastFormats", "HoldfastFlowControl", "HoldfastResources", "HoldfastLeases", "HoldfastPeerLink",
                nioCore,
            ]
        ),
        .target(name: "HoldfastCDashboard", path: "Sources/HoldfastCDashboard"),
        library("Sources/HoldfastController/Dashboard", ["HoldfastCDashboard"], exclude: ["Page"]),
        library("Sources/EnginePlugins", ["HoldfastCCrash", "DependencyEngine", elf, logging]),
        library("Sources/ControllerServices", ["DependencyEngine", metrics]),
        library(
            "Sources/holdfastd",
            [
                "HoldfastSettings", "HoldfastAPIMessages", "HoldfastBackups", "HoldfastExternalPrograms",
                "ControllerServices", "HoldfastAPIServerManifold", "HoldfastClusterIdentity", "HoldfastConsensus",
                "HoldfastCommandLineSupport", "HoldfastDataDirectoryManifold",
                "DependencyEngine", "DependencyEngineTools", "EnginePlugins", "HoldfastGlobalClockUpdaterManifold",
                "HoldfastHealthMonitorManifold", "HoldfastClient", "HoldfastLeadership", "ProcessWorkers",
                "HoldfastResources",
                "HoldfastHolding", "HoldfastIdentityManifold",
                "HoldfastLeaderFlagManifold", "HoldfastLeaseManagerManifold", "HoldfastLeases", "HoldfastLogStore",
                "HoldfastLeaseTransportManifold",
                "HoldfastMetricsManifold", "HoldfastOperationHubManifold", "HoldfastClusterReportsManifold",
                "HoldfastPeerLink", "HoldfastPeerLinksManifold", "HoldfastSuccessionManifold",
                "HoldfastPrometheus", "HoldfastRaftForwarderManifold", "HoldfastRaftManifold", "HoldfastJSON",
                "HoldfastRPC", "HoldfastRPCServer", "EngineAgent",
                "HoldfastSystemd", logging, metrics, nioCore, nioHTTP1, nioPosix, nioSSL,
            ]
        ),

        // The controller's workers
        manifold("DataDirectory", ["HoldfastClusterIdentity", "HoldfastLogStore"]),
        manifold("Identity", ["HoldfastClusterIdentity", "HoldfastRPC"]),
        manifold("OperationHub", ["HoldfastFlowControl", "HoldfastLeases"]),
        manifold("PeerLinks", ["HoldfastClusterIdentity", "HoldfastPeerLink"]),
        manifold(
            "Raft",
            [
                "HoldfastClusterIdentity", "HoldfastFlowControl", "HoldfastFormats", "HoldfastLeases",
                "HoldfastLogStore", "HoldfastPeerLink", nioCore, nioPosix,
            ]
        ),
        manifold("LeaderFlag"),
        manifold("Succession", ["HoldfastClusterIdentity", "HoldfastLeases", "HoldfastPeerLink"]),
        manifold("GlobalClockUpdater", ["HoldfastLeases"]),
        manifold("LeaseManager", ["HoldfastFlowControl", "HoldfastLeases", deque, nioCore, nioPosix]),
        manifold(
            "LeaseTransport",
            ["HoldfastFlowControl", "HoldfastLeaseRoutes", "HoldfastLeases", "HoldfastPeerLink"]
        ),
        manifold(
            "RaftForwarder",
            ["HoldfastFlowControl", "HoldfastLeaseRoutes", "HoldfastLeases", "HoldfastPeerLink"]
        ),
        manifold("Metrics", ["HoldfastAPIMessages", "HoldfastFlowControl", "HoldfastLeases", "HoldfastPrometheus"]),
        manifold("HealthMonitor", ["HoldfastClusterIdentity", "HoldfastLeases"]),
        manifold(
            "ClusterReports",
            [
                "HoldfastAPIMessages", "HoldfastClusterIdentity", "HoldfastLeases", "HoldfastPeerLink", "HoldfastJSON",
                "HoldfastRPC",
            ]
        ),
        manifold(
            "APIServer",
            [
                "HoldfastAPIMessages", "HoldfastBackups", "HoldfastClusterIdentity", "HoldfastDashboard",
                "HoldfastFairness",
                "HoldfastFormats", "HoldfastLeases", "HoldfastPeerLink", "HoldfastJSON", "HoldfastRPC",
                "HoldfastRPCServer", deque, nioCore, nioHTTP1, nioPosix, nioSSL,
            ]
        ),

        // Programs
        executable(
            "Sources/holdfastd/Commands",
            [
                "HoldfastClusterIdentity", "HoldfastCommandLineSupport", "HoldfastCProcess", "EngineAgent",
                "DependencyEngine",
                "DependencyEngineTools", "EnginePlugins", "HoldfastController", argumentParser, lifecycle, logging,
            ],
            linking: forPlugins
        ),
        library(
            "Sources/HoldfastCommand",
            [
                "HoldfastBackups", "HoldfastExternalPrograms",
                "HoldfastAPIMessages", "HoldfastAgentCommands", "HoldfastCommandLineSupport", "HoldfastCProcess",
                "HoldfastClient", "HoldfastProcesses", "HoldfastJSON", "HoldfastRPC",
                "HoldfastSystemd", argumentParser, nioCore, nioPosix,
            ]
        ),
        library(
            "Sources/HoldfastStackAgent",
            [
                "DependencyEngine", "EngineAgent", "HoldfastAPIMessages", "HoldfastAgentCommands",
                "HoldfastCommandLineSupport", "HoldfastExternalPrograms", "HoldfastJSON", "HoldfastLeadership",
                "HoldfastSettings", "HoldfastStackFiles", "ProcessWorkers", argumentParser, logging, metrics,
            ]
        ),
        executable("Sources/holdfast", ["HoldfastCommand"], linking: forQuickStart),
        executable("Sources/holdfast-agent", ["HoldfastStackAgent"], linking: forQuickStart),
        library("Sources/HoldfastClusterPrograms", ["holdfastd", "holdfast", "holdfast-agent"]),
    ],
    swiftLanguageModes: [.v6]
)

// Some modules are in the folder of another one.
for outer in package.targets {
    let prefix = "\(outer.path ?? "")/"
    outer.exclude += package.targets.compactMap(\.path).filter { $0.hasPrefix(prefix) }.map {
        String($0.dropFirst(prefix.count))
    }
}

// MARK: The static program

// `make image` adds this program. It needs the static libraries of glibc, libstdc++ and libyaml, which not every system
// has.
if Context.environment["HOLDFAST_STATIC"] == "1" {
    let clangFlags = [
        "-static-pie", "-Wno-unused-command-line-argument",
        "-Wl,--wrap=dlopen,--build-id=sha1,--icf=safe,-z,pack-relative-relocs",
    ]
    package.targets += [
        .target(name: "HoldfastCStatic", path: "Sources/HoldfastCStatic"),
        executable(
            "Sources/holdfast-static",
            ["HoldfastCommand", "HoldfastCStatic", "HoldfastStackAgent"],
            linking: forQuickStart + [
                .unsafeFlags(clangFlags.flatMap { ["-Xclang-linker", $0] })
            ]
        ),
    ]
}

// MARK: Tests

let testTargets: [Target] = [
    // One target for each group
    tests(
        "DependencyEngineTests",
        in: "Engine",
        [
            "DependencyEngine", "DependencyEngineTesting", "DependencyEngineTools", "HoldfastEngineProcess",
            lifecycle, logging, metrics, metricsTestKit,
        ],
        exclude: ["CompilerMessages", "DocumentationTests", "EngineProcess"]
    ),
    // The code of the guides has its own module, because it uses everyday names.
    tests(
        "DocumentationTests",
        in: "Engine/DocumentationTests",
        [
            "DependencyEngine", "DependencyEngineTesting", "DependencyEngineTools", lifecycle,
            logging, metrics, metricsTestKit, unixSignals,
        ]
    ),
    tests(
        "SupervisionTests",
        in: "Supervision",
        [
            "HoldfastAPIMessages", "DependencyEngine", "DependencyEngineTesting", "EngineAgent",
            "HoldfastAgentCommands", "HoldfastProcesses", "ProcessWorkers", "HoldfastPrometheus", logging, nioHTTP1,
            nioCore, nioPosix,
        ],
        exclude: ["hello", "shop"]
    ),
    tests(
        "CoreTests",
        in: "Core",
        [
            "HoldfastConsensus", "HoldfastFairness", "HoldfastFlowControl", "HoldfastLeases", "HoldfastSimulator",
            raft,
        ],
        exclude: ["FlowControlTests/Scenarios"]
    ),
    tests(
        "ControllerTests",
        in: "Controller",
        [
            "HoldfastBackups", "HoldfastClusterIdentity", "HoldfastConsensus", "HoldfastLogStore", "HoldfastPeerLink",
            "HoldfastPeerTesting", "DependencyEngine", "EnginePlugins", logging, nioCore, nioEmbedded, nioPosix,
            nioSSL,
        ],
        exclude: ["Dashboard", "PeerTesting"]
    ),
    tests(
        "ManifoldTests",
        in: "Manifolds",
        [
            "DependencyEngine", "DependencyEngineTesting", "HoldfastController", "HoldfastMetricsClient",
            "HoldfastPeerTesting", logging, nioCore, nioHTTP1, nioPosix, nioSSL,
        ]
    ),
    tests(
        "ClientTests",
        in: "Client",
        [
            "DependencyEngineTesting", "DependencyEngineTools", "HoldfastClient", "HoldfastHolding", "HoldfastJSON",
            "HoldfastLeadership", "HoldfastRPC", "HoldfastRPCServer", logging, metrics, metricsTestKit, nioCore,
            nioHTTP1, nioPosix, nioSSL,
        ]
    ),
    tests(
        "IntegrationTests",
        in: "Programs/IntegrationTests",
        [
            "HoldfastBusyHolder", "holdfast-hello", "HoldfastController", "HoldfastMetricsClient", logging, metrics,
            nioCore, nioHTTP1, nioPosix, nioSSL,
        ]
    ),
    tests(
        "SampleTests",
        in: "Samples/SampleTests",
        [
            "EngineAgent", "HoldfastClient", "HoldfastClusterIdentity", "HoldfastConsensus", "HoldfastController",
            "HoldfastFormats", "HoldfastJSON", "HoldfastLeases", "HoldfastLogStore", "HoldfastRPC", nioCore, nioPosix,
            nioSSL,
        ]
    ),
    tests(
        "ToolTests",
        in: "Tools",
        ["HoldfastConsensus", "HoldfastFuzzTargets", "HoldfastLeases", "HoldfastSimulator"],
        exclude: ["Fuzzing"]
    ),
    tests(
        "SupportTests",
        in: "Support",
        [
            "HoldfastJSON", "HoldfastMetricsClient", "HoldfastPrometheus", "HoldfastRPC", "HoldfastRPCServer",
            "HoldfastSystemd", logging, metrics, nioCore, nioEmbedded, nioHTTP1, nioPosix, nioSSL, nioWebSocket,
        ],
        exclude: ["MetricsClient", "SystemdProcess", "TestSupport"]
    ),

    // Libraries and programs for the tests
    library("Tests/Support/TestSupport"),
    library("Tests/Support/MetricsClient", ["HoldfastPrometheus", nioCore, nioHTTP1, nioPosix, nioSSL]),
    library(
        "Tests/Controller/PeerTesting",
        [
            "HoldfastClusterIdentity", "HoldfastResources", "HoldfastPeerLink", "HoldfastJSON", "HoldfastRPC",
            "HoldfastRPCServer", logging, nioCore, nioHTTP1, nioPosix,
        ]
    ),
    library(
        "Tests/Tools/Fuzzing/FuzzTargets",
        [
            "HoldfastAPIServerManifold", "HoldfastClusterIdentity", "HoldfastConsensus", "DependencyEngine",
            "HoldfastFlowControl", "HoldfastResources", "HoldfastLeases", "HoldfastLeaseRoutes", "HoldfastPeerLink",
            "HoldfastJSON", "HoldfastRPC", "HoldfastRPCServer", logging, nioCore, nioEmbedded, nioHTTP1, nioPosix,
        ]
    ),
    executable("Tests/Tools/Fuzzing/fuzz", ["HoldfastFuzzTargets"]),
    executable("Tests/Engine/EngineProcess", ["DependencyEngine", logging]),
    executable(
        "Tests/Faults/BusyHolder",
        ["DependencyEngine", "HoldfastClient", "HoldfastLeadership", "ProcessWorkers", nioCore, nioPosix]
    ),
    executable(
        "Tests/Faults/AgingAgent",
        ["DependencyEngine", "EngineAgent", "HoldfastClient", "HoldfastLeadership", logging]
    ),
    // The README's agent, with the default settings of a user's package.
    .executableTarget(
        name: "holdfast-hello",
        dependencies: ["EngineAgent"],
        path: "Tests/Supervision/hello",
        packageAccess: false
    ),
    executable(
        "Tests/Supervision/shop",
        ["DependencyEngine", "EngineAgent", "ProcessWorkers", logging, metrics]
    ),
    executable("Tests/Support/SystemdProcess", ["HoldfastSystemd", logging, systemd]),
    library(
        "Tests/Simulator/Simulator",
        ["HoldfastConsensus", "HoldfastFlowControl", "HoldfastHolding", "HoldfastLeases", deque, heap]
    ),
    executable("Tests/Simulator/simulate", ["HoldfastSimulator", argumentParser]),
]

// `swift build` compiles every library and program of a package, including those that only tests need. So the package
// has its tests only for contributors, or if `HOLDFAST_TESTS` is set.
let testFolders = Context.environment["HOLDFAST_TESTS"]?.split(separator: " ")
let hasBenchmarks = Context.environment["HOLDFAST_BENCHMARKS"] == "1"
if isStrict || testFolders != nil || hasBenchmarks {
    package.targets += testTargets
} else {
    package.targets.append(.testTarget(name: "NotSelected"))
}

// MARK: Benchmarks

// `make build` and `make bench` add the benchmarks and the load generator.
if hasBenchmarks {
    package.dependencies.append(.package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", from: "0.2.0"))
    package.targets += [
        library("Benchmarks/LoadReport", [histogram]),
        executable(
            "Benchmarks/leaseclaimer",
            [
                "HoldfastCommandLineSupport", "HoldfastClient", "HoldfastLoadReport", "HoldfastJSON", "HoldfastRPC",
                "HoldfastHolding", argumentParser, deque, heap,
                histogram, metrics, nioCore, nioPosix, nioSSL,
            ]
        ),
        .executableTarget(
            name: "holdfast-benchmarks",
            dependencies: [
                // Programs that the benchmarks start.
                "holdfastd", "holdfast", "leaseclaimer",
                "DependencyEngine", "HoldfastClient", "HoldfastLoadReport", "HoldfastMetricsClient", "HoldfastJSON",
                "HoldfastRPC", "HoldfastUtilities",
                argumentParser, lifecycle, logging, nioCore, nioPosix, nioSSL,
            ],
            path: "Benchmarks",
            exclude: ["leaseclaimer", "LoadReport", "Peers", "Scripts"],
            swiftSettings: settings
        ),
        tests(
            "LoadTests",
            in: "Load",
            [
                "HoldfastCommandLineSupport", "HoldfastClient", "leaseclaimer", "HoldfastLoadReport", "HoldfastJSON",
                "HoldfastRPC", argumentParser, nioCore, nioHTTP1, nioPosix, nioSSL,
            ]
        ),
    ]
}

// MARK: Selected tests

// SwiftPM links all tests into one program. `HOLDFAST_TESTS` lists the folders of `Tests` that this program contains.
if let testFolders {
    package.targets.removeAll { target in
        target.isTest && !testFolders.contains { target.path?.split(separator: "/")[1] == $0 }
    }
}

// MARK: Examples

// Each example is a package of its own. `make test ONLY=examples` adds their targets to this package instead, so that
// the dependencies are compiled only once. Only the value `all` adds the example that needs further packages.
if let examples = Context.environment["HOLDFAST_EXAMPLES"] {
    func addExample(_ name: String, in folder: String, _ dependencies: [Target.Dependency]) {
        package.targets.append(
            .executableTarget(
                name: name,
                dependencies: ["DependencyEngine"] + dependencies,
                path: "Examples/\(folder)/Sources",
                packageAccess: false
            )
        )
        package.targets.append(
            .testTarget(
                name: "\(name)Tests",
                dependencies: [.target(name: name), "DependencyEngineTesting"],
                path: "Examples/\(folder)/Tests",
                packageAccess: false,
                swiftSettings: indexSettings
            )
        )
    }
    addExample("LeaderWorker", in: "LeaderWorker", ["HoldfastClient", "HoldfastLeadership"])
    addExample("Quotes", in: "Tutorial", [nioCore, nioPosix])
    package.targets += [
        .target(
            name: "Greeter",
            dependencies: ["DependencyEngine"],
            path: "Examples/PluginTemplate/Sources",
            packageAccess: false
        ),
        .executableTarget(
            name: "welcome",
            dependencies: ["EngineAgent", "Greeter"],
            path: "Examples/PluginTemplate/Agent",
            packageAccess: false
        ),
    ]
    if examples == "all" {
        package.dependencies += [
            .package(url: "https://github.com/hummingbird-project/hummingbird", from: "2.28.1", traits: []),
            .package(url: "https://github.com/groue/GRDB.swift", from: "7.10.0"),
        ]
        addExample(
            "Bookmarks",
            in: "Bookmarks",
            ["EngineAgent", optionalProduct("GRDB", "GRDB.swift"), optionalProduct("Hummingbird", "hummingbird")]
        )
    }
}
