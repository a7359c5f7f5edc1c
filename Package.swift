// swift-tools-version: 6.2
import PackageDescription

let settings: [SwiftSetting] = [
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    // Packages that use only the libraries disable this trait. New warnings of a compiler then do not break their build.
    .treatAllWarnings(as: .error, .when(traits: ["Controller"])),
]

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
let openSSL = controllerSystemLibrary("COpenSSL")
let raft = controllerSystemLibrary("CRaft")
let sqlite = controllerSystemLibrary("CSQLite")
let systemd = Target.Dependency.target(name: "CSystemd")
let unixSignals = Target.Dependency.product(name: "UnixSignals", package: "swift-service-lifecycle")
let zlib = controllerSystemLibrary("CZlib")

// MARK: Kinds of targets

/// Plugins share the engine of their agent, and recognize its build by the id.
let forPlugins: [LinkerSetting] = [.unsafeFlags(["-Xlinker", "--export-dynamic", "-Xlinker", "--build-id=sha1"])]

/// Links the Swift runtime into one program. SwiftPM's `--static-swift-stdlib` would apply to the controller too, whose plugins
/// need the shared runtime. The two libraries belong to the static FoundationEssentials. Without exported symbols, lld removes unused code.
let forQuickStart: [LinkerSetting] = [
    .unsafeFlags(
        [
            "-static-stdlib", "-l_FoundationCShims", "-l_FoundationCollections", "-use-ld=lld", "-Xlinker",
            "--no-export-dynamic",
        ],
        .when(configuration: .release)
    )
]

/// A target has the name of its folder.
func name(of path: String) -> String { path.split(separator: "/").suffix(1).joined() }

func library(_ path: String, _ dependencies: [Target.Dependency] = [], exclude: [String] = []) -> Target {
    .target(
        name: name(of: path),
        dependencies: ["Utilities"] + dependencies,
        path: path,
        exclude: exclude,
        swiftSettings: settings
    )
}

/// One worker: its manifold and its worker, in a folder of its own.
func manifold(_ folder: String, _ dependencies: [Target.Dependency] = []) -> Target {
    .target(
        name: "\(folder)Manifold",
        dependencies: ["HoldfastResources", "Consensus", "DependencyEngine", "Timing", "Utilities", logging]
            + dependencies,
        path: "manifolds/\(folder)",
        swiftSettings: settings
    )
}

func executable(_ path: String, _ dependencies: [Target.Dependency], linking: [LinkerSetting] = []) -> Target {
    .executableTarget(
        name: name(of: path),
        dependencies: ["Utilities"] + dependencies,
        path: path,
        swiftSettings: settings,
        linkerSettings: linking
    )
}

func tests(_ name: String, in folder: String, _ dependencies: [Target.Dependency], exclude: [String] = []) -> Target {
    .testTarget(
        name: name,
        dependencies: ["TestSupport", "Utilities"] + dependencies,
        path: "Tests/\(folder)",
        exclude: exclude,
        swiftSettings: settings
    )
}

// MARK: The package

let package = Package(
    name: "holdfast",
    products: [
        .library(name: "DependencyEngine", targets: ["DependencyEngine"]),
        .library(name: "DependencyEngineTools", targets: ["DependencyEngineTools"]),
        .library(name: "DependencyEngineTesting", targets: ["DependencyEngineTesting"]),
        .library(name: "EngineAgent", targets: ["EngineAgent", "AgentCommands", "DependencyEngine", "ProcessWorkers"]),
        .library(name: "ProcessWorkers", targets: ["ProcessWorkers"]),
        .library(name: "EnginePlugins", targets: ["EnginePlugins"]),
        .library(name: "ControllerServices", targets: ["ControllerServices"]),
        .library(name: "Systemd", targets: ["Systemd"]),
        .library(name: "HoldfastClient", targets: ["HoldfastClient"]),
        .library(name: "HoldfastLeadership", targets: ["HoldfastLeadership", "ProcessWorkers"]),
        .executable(name: "holdfastd", targets: ["holdfastd"]),
        .executable(name: "holdfast", targets: ["holdfast"]),
        .executable(name: "leaseclaimer", targets: ["leaseclaimer"]),
    ],
    traits: [
        .default(enabledTraits: ["Controller"]),
        // No trait enables others, because that causes needless builds; see findings/traits-rebuild-at-random.sh.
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
        // Older versions can crash during a shutdown.
        // Earlier versions can skip a service whose shutdown is requested before it runs.
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),

        // Only the traits need these packages.
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.37.6"),
        .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", from: "0.2.0"),
    ],
    targets: [
        // Support: general code that knows nothing about workers or leases
        .systemLibrary(
            name: "COpenSSL",
            path: "Sources/Support/C/COpenSSL",
            pkgConfig: "libcrypto",
            providers: [.apt(["libssl-dev"])]
        ),
        .systemLibrary(
            name: "CRaft",
            path: "Sources/Support/C/CRaft",
            pkgConfig: "raft",
            providers: [.apt(["libraft-dev"])]
        ),
        .systemLibrary(
            name: "CSQLite",
            path: "Sources/Support/C/CSQLite",
            pkgConfig: "sqlite3",
            providers: [.apt(["libsqlite3-dev"])]
        ),
        .systemLibrary(name: "CZlib", path: "Sources/Support/C/CZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
        // Without `pkgConfig`, packages that do not use this library get no warning if it is missing.
        .systemLibrary(name: "CSystemd", path: "Sources/Support/C/CSystemd"),
        .target(name: "CCrash", path: "Sources/Support/C/CCrash"),
        .target(name: "CFileIdentity", path: "Sources/Support/C/CFileIdentity"),
        .target(name: "CProcess", path: "Sources/Support/C/CProcess"),
        .target(name: "Utilities", path: "Sources/Support/Utilities", swiftSettings: settings),
        library("Sources/Support/APIMessages"),
        library("Sources/Support/Fairness", [deque, heap]),
        library("Sources/Support/CommandLineSupport", [argumentParser]),
        library("Sources/Support/JSON", [nioCore]),
        library("Sources/Support/Listening", [logging, nioCore, nioPosix]),
        library("Sources/Support/Processes", ["CProcess"]),
        library("Sources/Support/Timing", [heap]),
        library("Sources/Support/Prometheus", [metrics]),
        library("Sources/Support/RPC", ["JSON", nioCore, nioHTTP1, nioPosix, nioSSL, nioWebSocket]),
        library(
            "Sources/Support/RPCServer",
            [
                "Fairness", "JSON", "Listening", "RPC", deque, heap, logging, nioCore, nioHTTP1, nioPosix, nioSSL,
                nioWebSocket,
            ]
        ),
        library("Sources/Support/Systemd", [logging, systemd]),

        // Engine
        library(
            "Sources/Engine/DependencyEngine",
            ["CCrash", deque, heap, lifecycle, lifecycleTestKit, logging, metrics, unixSignals]
        ),
        library("Sources/Engine/DependencyEngineTools", ["DependencyEngine", heap]),
        library("Sources/Engine/DependencyEngineTesting", ["DependencyEngine", logging]),
        library("Sources/Engine/EnginePlugins", ["CCrash", "DependencyEngine", logging]),

        // Supervision: the process around an engine
        .target(name: "CAgent", path: "Sources/Supervision/CAgent"),
        .target(name: "CWorkerGuard", path: "Sources/Supervision/CWorkerGuard"),
        library(
            "Sources/Supervision/ProcessWorkers",
            ["CProcess", "CWorkerGuard", "DependencyEngine", "Processes", deque, logging, nioCore, nioPosix]
        ),
        library(
            "Sources/Supervision/AgentCommands",
            ["APIMessages", "CommandLineSupport", "JSON", "Systemd", argumentParser, nioCore, nioPosix]
        ),
        library(
            "Sources/Supervision/EngineAgent",
            [
                "APIMessages", "AgentCommands", "CommandLineSupport", "CProcess", "DependencyEngine", "DependencyEngineTools", "JSON",
                "CAgent", "CCrash", "EnginePlugins", "Listening", "Processes", "ProcessWorkers", "Prometheus",
                "Systemd",
                argumentParser,
                logging, metrics, nioCore, nioHTTP1, nioPosix, unixSignals,
            ]
        ),

        // Core: no I/O, clock, task, lock or logger
        library("Sources/Core/Leases", [deque, heap]),
        library("Sources/Core/Holding"),
        library("Sources/Core/FlowControl", ["Consensus", "Fairness", "Leases", heap]),
        library("Sources/Core/Consensus", [deque, raft]),

        // Client
        library(
            "Sources/Client/HoldfastClient",
            ["APIMessages", "Holding", "JSON", "RPC", "Timing", logging, metrics, nioCore, nioPosix, nioSSL]
        ),
        library(
            "Sources/Client/HoldfastLeadership",
            ["DependencyEngine", "HoldfastClient", "ProcessWorkers", logging]
        ),

        // Controller
        library("Sources/Controller/LogStore", ["CFileIdentity", "Consensus", sqlite, zlib]),
        library("Sources/Controller/ClusterIdentity", [nioSSL, openSSL]),
        library(
            "Sources/Controller/PeerLink",
            ["ClusterIdentity", "JSON", "RPC", logging, nioCore, nioPosix, nioSSL]
        ),
        library(
            "Sources/Controller/HoldfastResources",
            [
                "APIMessages", "ClusterIdentity", "Consensus", "DependencyEngine", "FlowControl", "JSON", "Leases",
                "PeerLink", "Timing", nioCore,
            ]
        ),
        library("Sources/Controller/LeaseRoutes", ["FlowControl", "HoldfastResources", "Leases", "PeerLink", nioCore]),
        .target(name: "CDashboard", path: "Sources/Controller/CDashboard"),
        library("Sources/Controller/Dashboard", ["CDashboard"], exclude: ["Page"]),
        library("Sources/Controller/ControllerServices", ["DependencyEngine", metrics]),
        library(
            "Sources/Controller/HoldfastController",
            [
                "ControllerServices", "APIServerManifold", "ClusterIdentity", "Consensus", "DataDirectoryManifold",
                "DependencyEngine", "DependencyEngineTools", "EnginePlugins", "GlobalClockUpdaterManifold",
                "HealthMonitorManifold", "HoldfastClient", "HoldfastLeadership", "ProcessWorkers", "HoldfastResources",
                "Holding", "IdentityManifold",
                "LeaderFlagManifold", "LeaseManagerManifold", "Leases", "LogStore", "LeaseTransportManifold",
                "MetricsManifold", "OperationHubManifold", "OverviewManifold", "PeerLink", "PeerLinksManifold",
                "Prometheus", "RaftForwarderManifold", "RaftManifold", "JSON", "RPC", "RPCServer", "EngineAgent",
                "Systemd", logging, metrics, nioCore, nioPosix,
            ]
        ),

        // The controller's workers
        manifold("DataDirectory", ["ClusterIdentity", "LogStore"]),
        manifold("Identity", ["ClusterIdentity", "RPC"]),
        manifold("OperationHub", ["FlowControl", "Leases"]),
        manifold("PeerLinks", ["ClusterIdentity", "PeerLink"]),
        manifold(
            "Raft",
            ["ClusterIdentity", "FlowControl", "Leases", "LogStore", "PeerLink", nioCore, nioPosix]
        ),
        manifold("LeaderFlag"),
        manifold("GlobalClockUpdater", ["Leases"]),
        manifold("LeaseManager", ["FlowControl", "Leases", deque, heap, nioCore, nioPosix]),
        manifold("LeaseTransport", ["FlowControl", "LeaseRoutes", "Leases", "PeerLink"]),
        manifold("RaftForwarder", ["FlowControl", "LeaseRoutes", "Leases", "PeerLink"]),
        manifold("Metrics", ["APIMessages", "FlowControl", "Leases", "Prometheus"]),
        manifold("HealthMonitor", ["ClusterIdentity", "Leases"]),
        manifold("Overview", ["APIMessages", "ClusterIdentity", "Leases", "PeerLink", "JSON", "RPC"]),
        manifold(
            "APIServer",
            [
                "APIMessages", "ClusterIdentity", "Dashboard", "Fairness", "Leases", "PeerLink", "JSON", "RPC", "RPCServer", deque,
                nioCore, nioHTTP1, nioPosix, nioSSL,
            ]
        ),

        // Programs
        executable(
            "Sources/Programs/holdfastd",
            [
                "ClusterIdentity", "CommandLineSupport", "CProcess", "EngineAgent", "DependencyEngine",
                "DependencyEngineTools", "EnginePlugins", "HoldfastController", argumentParser, lifecycle, logging,
            ],
            linking: forPlugins
        ),
        executable(
            "Sources/Programs/holdfast",
            [
                "APIMessages", "AgentCommands", "CommandLineSupport", "CProcess", "HoldfastClient", "Processes", "JSON", "RPC",
                "Systemd", argumentParser, nioCore, nioPosix,
            ],
            linking: forQuickStart
        ),
        library("Sources/Programs/ClusterPrograms", ["holdfastd", "holdfast"]),

        // Tools
        library(
            "Sources/Tools/Simulator",
            ["Consensus", "FlowControl", "Holding", "Leases", deque, heap]
        ),
        library("Sources/Tools/LoadReport", [histogram]),
        executable(
            "Sources/Tools/leaseclaimer",
            [
                "CommandLineSupport", "HoldfastClient", "LoadReport", "JSON", "RPC", argumentParser, deque, heap,
                histogram, nioCore, nioPosix, nioSSL,
            ]
        ),
        executable("Sources/Tools/simulate", ["Simulator", argumentParser]),

        // Benchmarks
        .executableTarget(
            name: "benchmarks",
            dependencies: [
                // Programs that the benchmarks start.
                "holdfastd", "holdfast", "leaseclaimer",
                "DependencyEngine", "HoldfastClient", "LoadReport", "MetricsClient", "JSON", "RPC", "Utilities",
                argumentParser, lifecycle, logging, nioCore, nioPosix, nioSSL,
            ],
            path: "Benchmarks",
            exclude: ["Peers"],
            swiftSettings: settings
        ),

        // Tests, with one target for each group
        tests(
            "DependencyEngineTests", in: "Engine",
            ["DependencyEngine", "DependencyEngineTesting", "DependencyEngineTools", "EnginePlugins", "EngineProcess", lifecycle, logging, metrics, metricsTestKit],
            exclude: ["behaviours.md", "CompilerMessages", "DocumentationTests", "EngineProcess"]
        ),
        // The code of the guides has its own module, because it uses everyday names.
        tests(
            "DocumentationTests", in: "Engine/DocumentationTests",
            ["DependencyEngine", "DependencyEngineTesting", "DependencyEngineTools", "EnginePlugins", lifecycle, logging, metrics, metricsTestKit, unixSignals]
        ),
        tests(
            "SupervisionTests", in: "Supervision",
            ["APIMessages", "DependencyEngine", "DependencyEngineTesting", "EngineAgent", "Processes", "ProcessWorkers", "Prometheus", logging, nioHTTP1],
            exclude: ["shop"]
        ),
        tests("CoreTests", in: "Core", ["Consensus", "Fairness", "FlowControl", "Leases", "Simulator", raft], exclude: ["FlowControlTests/Scenarios"]),
        tests(
            "ControllerTests", in: "Controller",
            ["ClusterIdentity", "Consensus", "LogStore", "PeerLink", "PeerTesting", nioCore, nioEmbedded, nioPosix, nioSSL],
            exclude: ["Dashboard", "PeerTesting"]
        ),
        tests(
            "ManifoldTests", in: "Manifolds",
            ["DependencyEngine", "DependencyEngineTesting", "HoldfastController", "MetricsClient", "PeerTesting", logging, nioCore, nioHTTP1, nioPosix, nioSSL]
        ),
        tests(
            "ClientTests", in: "Client",
            ["HoldfastClient", "Holding", "JSON", "RPC", "RPCServer", logging, metrics, metricsTestKit, nioCore, nioHTTP1, nioPosix, nioSSL]
        ),
        tests(
            "IntegrationTests", in: "Programs/IntegrationTests",
            ["BusyHolder", "HoldfastController", "MetricsClient", logging, metrics, nioCore, nioHTTP1, nioPosix, nioSSL]
        ),
        tests("ToolTests", in: "Tools", ["Consensus", "FuzzTargets", "Leases", "Simulator"], exclude: ["Fuzzing"]),
        tests(
            "LoadTests", in: "Load",
            ["CommandLineSupport", "HoldfastClient", "leaseclaimer", "LoadReport", "JSON", "RPC", argumentParser, nioCore, nioHTTP1, nioPosix, nioSSL]
        ),
        tests(
            "SupportTests", in: "Support",
            ["JSON", "MetricsClient", "Prometheus", "RPC", "RPCServer", "Systemd", logging, metrics, nioCore, nioEmbedded, nioHTTP1, nioPosix, nioSSL, nioWebSocket],
            exclude: ["MetricsClient", "SystemdProcess", "TestSupport"]
        ),

        // Libraries and programs for the tests
        library("Tests/Support/TestSupport"),
        library("Tests/Support/MetricsClient", ["Prometheus", nioCore, nioHTTP1, nioPosix, nioSSL]),
        library(
            "Tests/Controller/PeerTesting",
            ["ClusterIdentity", "HoldfastResources", "PeerLink", "JSON", "RPC", "RPCServer", logging, nioCore, nioHTTP1, nioPosix]
        ),
        library(
            "Tests/Tools/Fuzzing/FuzzTargets",
            ["APIServerManifold", "ClusterIdentity", "Consensus", "DependencyEngine", "FlowControl", "HoldfastResources", "Leases", "LeaseRoutes", "PeerLink", "JSON", "RPC", "RPCServer", logging, nioCore, nioEmbedded, nioHTTP1, nioPosix]
        ),
        executable("Tests/Tools/Fuzzing/fuzz", ["FuzzTargets"]),
        executable("Tests/Engine/EngineProcess", ["DependencyEngine", logging]),
        executable("Tests/Faults/BusyHolder", ["DependencyEngine", "HoldfastClient", "HoldfastLeadership", nioCore, nioPosix]),
        executable("Tests/Supervision/shop", ["DependencyEngine", "EngineAgent", "ProcessWorkers", logging], linking: forPlugins),
        executable("Tests/Support/SystemdProcess", ["Systemd", logging, systemd]),
    ],
    swiftLanguageModes: [.v6]
)

// MARK: Selected tests

// SwiftPM links all tests into one program. If `HOLDFAST_TESTS` lists folders of `Tests`, the program contains only these.
if let folders = Context.environment["HOLDFAST_TESTS"]?.split(separator: " ") {
    package.targets.removeAll { target in
        target.isTest && !folders.contains { target.path?.split(separator: "/")[1] == $0 }
    }
}

// MARK: Examples

// Each example is a package of its own. `make examples` adds their targets to this package instead, so that the dependencies are
// compiled only once.
if Context.environment["HOLDFAST_EXAMPLES"] != nil {
    package.dependencies += [
        .package(url: "https://github.com/hummingbird-project/hummingbird", from: "2.28.1", traits: []),
        .package(url: "https://github.com/groue/GRDB.swift", from: "7.10.0"),
    ]
    func addExample(_ name: String, in folder: String, hasTests: Bool = true, _ dependencies: [Target.Dependency]) {
        package.targets.append(
            .executableTarget(
                name: name,
                dependencies: ["DependencyEngine"] + dependencies,
                path: "Examples/\(folder)/Sources",
                packageAccess: false
            )
        )
        guard hasTests else { return }
        package.targets.append(
            .testTarget(
                name: "\(name)Tests",
                dependencies: [.target(name: name), "DependencyEngineTesting"],
                path: "Examples/\(folder)/Tests",
                packageAccess: false
            )
        )
    }
    addExample(
        "Bookmarks",
        in: "Bookmarks",
        ["EngineAgent", optionalProduct("GRDB", "GRDB.swift"), optionalProduct("Hummingbird", "hummingbird")]
    )
    addExample("LeaderWorker", in: "LeaderWorker", ["HoldfastClient", "HoldfastLeadership"])
    addExample("Quotes", in: "Tutorial", [nioCore, nioPosix])
    addExample("stack", in: "Stack", hasTests: false, ["EngineAgent", "ProcessWorkers"])
    addExample("Tides", in: "FirstSteps", hasTests: false, [])
}
