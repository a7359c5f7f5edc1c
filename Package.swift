// swift-tools-version: 6.2
import PackageDescription

let settings: [SwiftSetting] = [
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    // Packages that use only the engine disable this trait. New warnings of a compiler then do not break their build.
    .treatAllWarnings(as: .error, .when(traits: ["Agent"])),
]

// MARK: Dependencies by the name of their product

/// A product that only the agent needs. SwiftPM does not download its package if the trait is disabled.
func agentProduct(_ name: String, _ package: String) -> Target.Dependency {
    .product(name: name, package: package, condition: .when(traits: ["Agent"]))
}

/// A system library that only the agent needs. SwiftPM does not search for it if the trait is disabled.
func agentSystemLibrary(_ name: String) -> Target.Dependency {
    .target(name: name, condition: .when(traits: ["Agent"]))
}

let argumentParser = agentProduct("ArgumentParser", "swift-argument-parser")
let deque = Target.Dependency.product(name: "DequeModule", package: "swift-collections")
let heap = Target.Dependency.product(name: "HeapModule", package: "swift-collections")
let histogram = agentProduct("Histogram", "hdrhistogram-swift")
let lifecycle = Target.Dependency.product(name: "ServiceLifecycle", package: "swift-service-lifecycle")
let lifecycleTestKit = Target.Dependency.product(
    name: "ServiceLifecycleTestKit",
    package: "swift-service-lifecycle"
)
let logging = Target.Dependency.product(name: "Logging", package: "swift-log")
let metrics = Target.Dependency.product(name: "CoreMetrics", package: "swift-metrics")
let metricsTestKit = Target.Dependency.product(name: "MetricsTestKit", package: "swift-metrics")
let nioCore = agentProduct("NIOCore", "swift-nio")
let nioEmbedded = agentProduct("NIOEmbedded", "swift-nio")
let nioHTTP1 = agentProduct("NIOHTTP1", "swift-nio")
let nioPosix = agentProduct("NIOPosix", "swift-nio")
let nioSSL = agentProduct("NIOSSL", "swift-nio-ssl")
let nioWebSocket = agentProduct("NIOWebSocket", "swift-nio")
let openSSL = agentSystemLibrary("COpenSSL")
let raft = agentSystemLibrary("CRaft")
let sqlite = agentSystemLibrary("CSQLite")
let systemd = agentSystemLibrary("CSystemd")
let unixSignals = Target.Dependency.product(name: "UnixSignals", package: "swift-service-lifecycle")

// MARK: Kinds of targets

func library(_ name: String, _ dependencies: [Target.Dependency] = []) -> Target {
    .target(name: name, dependencies: name == "Utilities" ? [] : ["Utilities"] + dependencies, swiftSettings: settings)
}

/// One worker: its manifold and its worker, in a folder of its own.
func manifold(_ folder: String, _ dependencies: [Target.Dependency] = []) -> Target {
    .target(
        name: "\(folder)Manifold",
        dependencies: ["HoldfastResources", "DependencyEngine", "Utilities", logging] + dependencies,
        path: "manifolds/\(folder)",
        swiftSettings: settings
    )
}

func executable(
    _ name: String,
    _ dependencies: [Target.Dependency],
    path: String? = nil,
    exclude: [String] = [],
    linking: [LinkerSetting] = []
) -> Target {
    .executableTarget(
        name: name,
        dependencies: ["Utilities"] + dependencies,
        path: path,
        exclude: exclude,
        swiftSettings: settings,
        linkerSettings: linking
    )
}

func tests(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
    .testTarget(name: name, dependencies: ["TestSupport", "Utilities"] + dependencies, swiftSettings: settings)
}

// MARK: The package

let package = Package(
    name: "holdfast",
    platforms: [.macOS(.v15)],
    products: [
        .library(name: "DependencyEngine", targets: ["DependencyEngine"]),
        .library(name: "DependencyEngineTools", targets: ["DependencyEngineTools"]),
        .library(name: "DependencyEngineTesting", targets: ["DependencyEngineTesting"]),
        .library(name: "EnginePlugins", targets: ["EnginePlugins"]),
        .library(name: "AgentServices", targets: ["AgentServices"]),
        .library(name: "Systemd", targets: ["Systemd"]),
        .library(name: "HoldfastClient", targets: ["HoldfastClient"]),
        .library(name: "HoldfastLeadership", targets: ["HoldfastLeadership"]),
        .executable(name: "holdfastd", targets: ["holdfastd"]),
        .executable(name: "holdfast", targets: ["holdfast"]),
        .executable(name: "leaseclaimer", targets: ["leaseclaimer"]),
    ],
    traits: [
        .default(enabledTraits: ["Agent"]),
        .trait(name: "Agent", description: "Everything except the engine. Disable it if you need only the engine."),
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

        // Only the agent needs these packages.
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.37.6"),
        .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", from: "0.2.0"),
    ],
    targets: [
        // System libraries
        .systemLibrary(name: "COpenSSL", pkgConfig: "libcrypto", providers: [.apt(["libssl-dev"])]),
        .systemLibrary(name: "CRaft", pkgConfig: "raft", providers: [.apt(["libraft-dev"])]),
        .systemLibrary(name: "CSQLite", pkgConfig: "sqlite3", providers: [.apt(["libsqlite3-dev"])]),
        .systemLibrary(name: "CSystemd", pkgConfig: "libsystemd", providers: [.apt(["libsystemd-dev"])]),

        .target(name: "CFileIdentity"),
        .target(name: "CProcess"),
        .systemLibrary(name: "CChecksum"),
        .systemLibrary(name: "CPrefetch"),

        // The engine
        library(
            "DependencyEngine",
            [deque, heap, lifecycle, lifecycleTestKit, logging, metrics, unixSignals]
        ),
        library("DependencyEngineTools", ["DependencyEngine", heap]),
        library("DependencyEngineTesting", ["DependencyEngine", logging]),
        library("EnginePlugins", ["DependencyEngine", logging]),

        // Pure: no I/O, no clock, no task, no lock, no logger
        library("Utilities"),
        library("Checksum", ["CChecksum"]),
        library("Leases", ["CPrefetch", deque, heap]),
        library("Holding"),
        library("LeaseQueue", ["Leases", deque]),
        library("Consensus", [deque, raft]),
        library("Simulator", ["Consensus", "Holding", "LeaseQueue", "Leases", deque, heap]),
        library("CommandLineSupport", [argumentParser]),
        library("LoadReport", [histogram]),

        // Libraries with effects
        library("Prometheus", [metrics]),
        library("LogStore", ["CFileIdentity", "Checksum", "Consensus", sqlite]),
        library("ClusterIdentity", [nioSSL, openSSL]),
        library(
            "RPC",
            [deque, heap, logging, nioCore, nioHTTP1, nioPosix, nioSSL, nioWebSocket]
        ),
        library(
            "PeerLink",
            ["Checksum", "ClusterIdentity", "RPC", logging, nioCore, nioPosix, nioSSL]
        ),
        library("Systemd", [logging, systemd]),
        library(
            "HoldfastClient",
            ["Holding", "RPC", logging, metrics, nioCore, nioPosix, nioSSL]
        ),
        library("HoldfastLeadership", ["DependencyEngine", "HoldfastClient"]),
        library(
            "HoldfastResources",
            [
                "ClusterIdentity", "DependencyEngine", "LeaseQueue", "Leases", "PeerLink", heap, nioCore,
            ]
        ),

        // Workers
        manifold("DataDirectory", ["LogStore"]),
        manifold("Identity", ["ClusterIdentity"]),
        manifold("OperationHub", ["LeaseQueue", "Leases"]),
        manifold("PeerLinks", ["ClusterIdentity", "PeerLink"]),
        manifold(
            "Raft",
            ["ClusterIdentity", "Consensus", "Leases", "LogStore", "PeerLink", nioCore, nioPosix]
        ),
        manifold("LeaderFlag"),
        manifold("GlobalClockUpdater", ["Leases"]),
        manifold("LeaseManager", ["Leases", deque, heap]),
        manifold("LeaseTransport", ["Leases", "PeerLink", nioCore]),
        manifold("Metrics", ["LeaseQueue", "Leases", "Prometheus"]),
        manifold("HealthMonitor", ["ClusterIdentity", "Leases"]),
        manifold("Overview", ["ClusterIdentity", "Leases", "PeerLink", "RPC"]),
        manifold("ServiceNotifier", ["Systemd", nioCore]),
        manifold(
            "APIServer",
            [
                "ClusterIdentity", "Dashboard", "Leases", "PeerLink", "RPC", deque, nioCore, nioHTTP1,
                nioPosix,
                nioSSL,
            ]
        ),

        // The agent
        .target(
            name: "Dashboard",
            dependencies: ["Utilities"],
            resources: [
                "index.html", "style.css", "icon.svg", "operations.md", "app.js", "api.js", "dom.js", "cluster.js",
                "leases.js", "workers.js",
            ].map { .embedInCode("Page/\($0)") },
            swiftSettings: settings
        ),
        library("AgentServices", ["DependencyEngine", metrics]),
        library(
            "HoldfastAgent",
            [
                "AgentServices", "APIServerManifold", "ClusterIdentity", "DataDirectoryManifold", "DependencyEngine",
                "DependencyEngineTools", "EnginePlugins", "GlobalClockUpdaterManifold", "HealthMonitorManifold",
                "HoldfastClient",
                "HoldfastResources", "Holding", "IdentityManifold", "LeaderFlagManifold", "LeaseManagerManifold",
                "Leases", "LogStore",
                "LeaseTransportManifold", "MetricsManifold", "OperationHubManifold", "OverviewManifold", "PeerLink",
                "PeerLinksManifold",
                "Prometheus", "RaftManifold", "RPC", "ServiceNotifierManifold", "Systemd", lifecycle,
                logging, metrics, nioCore, nioPosix, unixSignals,
            ]
        ),

        // Executables
        executable(
            "holdfastd",
            [
                "ClusterIdentity", "CProcess", "DependencyEngine", "DependencyEngineTools", "EnginePlugins",
                "HoldfastAgent",
                argumentParser, lifecycle, logging,
            ],
            // Plugins share the agent's engine, and know the build they fit by its id.
            linking: [
                .unsafeFlags(
                    [
                        "-Xlinker", "--export-dynamic", "-Xlinker", "--build-id=sha1",
                    ],
                    .when(platforms: [.linux])
                )
            ]
        ),
        executable(
            "holdfast",
            [
                "CommandLineSupport", "CProcess", "HoldfastClient", "RPC", "Systemd", argumentParser, nioCore, nioPosix,
            ]
        ),
        executable(
            "leaseclaimer",
            [
                "CommandLineSupport", "HoldfastClient", "LoadReport", "RPC", argumentParser, deque, heap,
                histogram, nioCore, nioPosix, nioSSL,
            ]
        ),
        // Contains the programs that `make run` needs, so that one command builds both.
        library("ClusterPrograms", ["holdfastd", "holdfast"]),
        executable("simulate", ["Simulator", argumentParser]),
        executable(
            "benchmarks",
            [
                // Programs that the benchmarks start.
                "holdfastd", "holdfast", "leaseclaimer",
                "HoldfastResources", "ClusterIdentity", "Consensus", "DependencyEngine", "HoldfastAgent",
                "HoldfastClient",
                "LeaseQueue", "Leases", "LoadReport", "LogStore", "MetricsClient", "PeerLink", "Prometheus", "RPC",
                "RaftManifold",
                argumentParser, histogram, lifecycle, logging, nioCore, nioPosix, nioSSL,
            ],
            path: "Benchmarks",
            exclude: ["Peers"]
        ),

        // Tests
        .target(name: "TestSupport", path: "Tests/TestSupport", swiftSettings: settings),
        .target(
            name: "PeerTesting",
            dependencies: [
                "ClusterIdentity", "HoldfastResources", "PeerLink", "RPC", logging, nioCore, nioHTTP1,
                nioPosix,
            ],
            path: "Tests/PeerTesting",
            swiftSettings: settings
        ),
        .target(
            name: "MetricsClient",
            dependencies: ["Prometheus", nioCore, nioHTTP1, nioPosix, nioSSL],
            path: "Tests/MetricsClient",
            swiftSettings: settings
        ),
        .target(
            name: "Fuzzing",
            dependencies: [
                "APIServerManifold", "ClusterIdentity", "Consensus", "DependencyEngine", "HoldfastResources", "Leases",
                "LeaseTransportManifold", "PeerLink", "RPC", logging, nioCore, nioEmbedded, nioHTTP1,
                nioPosix,
            ],
            path: "Tests/Fuzzing/Targets",
            swiftSettings: settings
        ),
        executable("fuzz", ["Fuzzing"], path: "Tests/Fuzzing/Program"),
        tests("FuzzingTests", ["Fuzzing"]),
        // A program that DependencyEngineTests starts.
        executable("EngineProcess", ["DependencyEngine", logging], path: "Tests/EngineProcess"),
        tests(
            "DependencyEngineTests",
            [
                "DependencyEngine", "DependencyEngineTesting", "DependencyEngineTools", "EngineProcess", lifecycle,
                logging, metrics, metricsTestKit,
            ]
        ),
        tests(
            "EnginePluginsTests",
            ["EnginePlugins", "DependencyEngine", "DependencyEngineTools", logging]
        ),
        tests(
            "DocumentationTests",
            [
                "DependencyEngine", "DependencyEngineTesting", "DependencyEngineTools", "EnginePlugins", lifecycle,
                logging, metrics, metricsTestKit, unixSignals,
            ]
        ),
        tests("UtilitiesTests", []),
        tests("ChecksumTests", ["Checksum"]),
        tests("LeasesTests", ["Leases"]),
        tests("LeaseQueueTests", ["LeaseQueue", "Leases"]),
        tests("ConsensusTests", ["Consensus", "Simulator", raft]),
        tests("SimulationTests", ["Simulator", "Consensus", "Leases"]),
        tests("PrometheusTests", ["MetricsClient", "Prometheus", metrics]),
        tests("LogStoreTests", ["LogStore", "Consensus"]),
        tests("ClusterIdentityTests", ["ClusterIdentity", nioSSL]),
        tests(
            "RPCTests",
            [
                "RPC", logging, nioCore, nioEmbedded, nioHTTP1, nioPosix, nioSSL,
                nioWebSocket,
            ]
        ),
        tests(
            "PeerLinkTests",
            ["PeerLink", "ClusterIdentity", "PeerTesting", nioCore, nioEmbedded, nioPosix]
        ),
        tests("LoadReportTests", ["LoadReport"]),
        tests(
            "LeaseClaimerTests",
            [
                "CommandLineSupport", "HoldfastClient", "leaseclaimer", "LoadReport", "RPC", argumentParser, nioCore,
                nioHTTP1, nioPosix, nioSSL,
            ]
        ),
        // A program that IntegrationTests starts.
        executable("SystemdProcess", ["Systemd", logging, systemd], path: "Tests/SystemdProcess"),
        tests("SystemdTests", ["Systemd", logging]),
        tests("ServiceNotifierManifoldTests", ["ServiceNotifierManifold", "HoldfastResources"]),
        tests(
            "HoldfastClientTests",
            [
                "HoldfastClient", "Holding", "RPC", logging, metrics, metricsTestKit, nioCore, nioHTTP1,
                nioPosix, nioSSL,
            ]
        ),
        tests(
            "ManifoldTests",
            [
                "ClusterIdentity", "DependencyEngine", "GlobalClockUpdaterManifold", "HealthMonitorManifold",
                "HoldfastResources",
                "LeaderFlagManifold", "LeaseManagerManifold", "LeaseQueue", "Leases", "LeaseTransportManifold",
                "MetricsClient", "MetricsManifold", "OperationHubManifold", "OverviewManifold", "PeerLink",
                "PeerLinksManifold",
                "PeerTesting", "Prometheus", "RPC", logging, nioCore, nioPosix,
            ]
        ),
        tests(
            "RaftManifoldTests",
            [
                "ClusterIdentity", "Consensus", "DependencyEngine", "HoldfastResources", "LeaseQueue", "Leases",
                "LogStore", "PeerLink", "PeerTesting", "RaftManifold", logging, nioCore,
                nioPosix,
            ]
        ),
        tests(
            "APIServerManifoldTests",
            [
                "APIServerManifold", "ClusterIdentity", "DependencyEngine", "HoldfastResources", "LeaseQueue",
                "Leases", "PeerLink", "RPC", logging, nioCore, nioHTTP1, nioPosix, nioSSL,
            ]
        ),
        tests(
            "IntegrationTests",
            [
                "AgentServices", "APIServerManifold", "ClusterIdentity", "DependencyEngine", "EnginePlugins",
                "HoldfastAgent",
                "HoldfastClient", "HoldfastLeadership", "HoldfastResources", "MetricsClient", "Prometheus", "RPC",
                logging,
                metrics, nioCore, nioHTTP1, nioPosix, nioSSL,
            ]
        ),
    ],
    swiftLanguageModes: [.v6]
)
