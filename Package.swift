// swift-tools-version: 6.2.3
import PackageDescription

// A target may import the dependencies of its dependencies. See docs/contributing/architecture.md.

// MARK: Products of other packages

/// A product of another package. Give it no condition on a trait: SwiftPM 6.3.1 then fails to resolve a graph in which
/// two packages enable different traits of Holdfast, as an agent and its plugins do (swiftlang/swift#90253).
func product(_ name: String, _ package: String) -> Target.Dependency { .product(name: name, package: package) }

/// A system library that only the controller needs. SwiftPM does not search for it if the trait is disabled.
func forController(_ name: String) -> Target.Dependency {
    .target(name: name, condition: .when(traits: ["Controller"]))
}

typealias Dependencies = [Target.Dependency]

let argumentParser = product("ArgumentParser", "swift-argument-parser")
let deque = Target.Dependency.product(name: "DequeModule", package: "swift-collections")
let heap = Target.Dependency.product(name: "HeapModule", package: "swift-collections")
let lifecycle: Dependencies = ["ServiceLifecycle", "ServiceLifecycleTestKit", "UnixSignals"].map {
    .product(name: $0, package: "swift-service-lifecycle")
}
let logging = Target.Dependency.product(name: "Logging", package: "swift-log")
let metrics = Target.Dependency.product(name: "CoreMetrics", package: "swift-metrics")
let metricsTestKit = Target.Dependency.product(name: "MetricsTestKit", package: "swift-metrics")
let nio = ["NIOCore", "NIOPosix"].map { product($0, "swift-nio") }
let nioEmbedded = product("NIOEmbedded", "swift-nio")
let nioHTTP1 = product("NIOHTTP1", "swift-nio")
let nioSSL = product("NIOSSL", "swift-nio-ssl")
let nioWebSocket = product("NIOWebSocket", "swift-nio")

// MARK: Kinds of targets

let settings: [SwiftSetting] = [
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
]

/// Shared objects use the engine of the controller, and recognize its build by the id.
let forPlugins: [LinkerSetting] = [.unsafeFlags(["-Xlinker", "--export-dynamic", "-Xlinker", "--build-id=sha1"])]

/// Links the Swift runtime into one program. SwiftPM's `--static-swift-stdlib` would apply to the controller too, whose
/// plugins need the shared runtime. The two libraries belong to the static FoundationEssentials. Without exported
/// symbols, lld removes unused code.
let forQuickStart: [LinkerSetting] = [
    .unsafeFlags(
        ["-static-stdlib", "-l_FoundationCShims", "-l_FoundationCollections"]
            + ["-L", "\(Context.packageDirectory)/Packaging/static"],
        .when(configuration: .release)
    ),
    .unsafeFlags(
        ["-use-ld=lld", "-Xlinker", "--no-export-dynamic", "-Xlinker", "-znow", "-Xlinker", "--icf=safe"],
        .when(configuration: .release)
    ),
]

/// `make setup` puts libraft into this folder.
let forRaft: [LinkerSetting] = [.unsafeFlags(["-L", "\(Context.packageDirectory)/.build-tools/libraft"])]

func library(_ name: String, in path: String? = nil, _ uses: Dependencies = []) -> Target {
    .target(name: name, dependencies: ["HoldfastUtilities"] + uses, path: path, swiftSettings: settings)
}

/// A target with C code.
func cLibrary(_ name: String) -> Target { .target(name: name, path: "Sources/C/\(name)") }

/// The headers of a system library. `apt` names the package that SwiftPM recommends if pkg-config does not find it.
func systemLibrary(_ name: String, pkgConfig: String? = nil, apt: String? = nil) -> Target {
    .systemLibrary(name: name, path: "Sources/C/\(name)", pkgConfig: pkgConfig, providers: apt.map { [.apt([$0])] })
}

func executable(_ name: String, in path: String? = nil, _ uses: Dependencies) -> Target {
    .executableTarget(name: name, dependencies: uses, path: path, swiftSettings: settings)
}

func tests(_ name: String, in folder: String = "Unit", _ uses: Dependencies) -> Target {
    .testTarget(
        name: name,
        dependencies: ["HoldfastTestSupport"] + uses,
        path: "Tests/\(folder)/\(name)",
        swiftSettings: settings
    )
}

/// A program with the default settings of a user's package.
func userProgram(_ name: String, in path: String, _ uses: Dependencies) -> Target {
    .executableTarget(name: name, dependencies: uses, path: path, packageAccess: false)
}

/// A library with the default settings of a user's package.
func userLibrary(_ name: String, in path: String, _ uses: Dependencies) -> Target {
    .target(name: name, dependencies: uses, path: path, packageAccess: false)
}

extension Target {
    func excluding(_ paths: String...) -> Target {
        self.exclude = paths
        return self
    }

    func linked(_ settings: [LinkerSetting]) -> Target {
        self.linkerSettings = settings
        return self
    }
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
        .trait(name: "Controller", description: "The controller holdfastd, and the system libraries that it needs."),
        // SwiftPM refuses a package that names an unknown trait, and released guides name these two.
        .trait(name: "EngineAgent", description: "Has no effect."),
        .trait(name: "Client", description: "Has no effect."),
    ],
    dependencies: [
        // The engine needs these packages. The versions are the oldest that work, to avoid conflicts with the needs of
        // other packages. Each comment names what the engine uses from that version.
        .package(url: "https://github.com/apple/swift-collections", from: "1.1.0"),  // `Heap`
        .package(url: "https://github.com/apple/swift-log", from: "1.14.0"),  // `withLogger`
        .package(url: "https://github.com/apple/swift-metrics", from: "2.7.0"),  // `Counter(label:dimensions:factory:)`
        // Earlier versions can crash during a shutdown, or skip a service whose shutdown is requested before it runs.
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),

        // A program with only the engine downloads these packages, but does not compile them.
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.37.6"),
    ],
    targets: [
        // C code. Each part is a target of its own, because its constructors must not run in other programs.
        systemLibrary("HoldfastCOpenSSL", pkgConfig: "libcrypto", apt: "libssl-dev"),
        systemLibrary("HoldfastCSQLite", pkgConfig: "sqlite3", apt: "libsqlite3-dev"),
        systemLibrary("HoldfastCZlib", pkgConfig: "zlib", apt: "zlib1g-dev"),
        systemLibrary("HoldfastCElf"),
        systemLibrary("HoldfastCRaft"),
        // Without `pkgConfig`, packages that do not use these libraries get no warning if they are missing.
        systemLibrary("HoldfastCSystemd"),
        systemLibrary("HoldfastCYAML"),
        cLibrary("HoldfastCAgent"),
        cLibrary("HoldfastCCrash"),
        cLibrary("HoldfastCDashboard"),
        cLibrary("HoldfastCFiles"),
        cLibrary("HoldfastCProcess"),
        cLibrary("HoldfastCWorkerGuard"),

        // General code
        .target(name: "HoldfastUtilities", dependencies: [heap], swiftSettings: settings),
        library("HoldfastExternalPrograms"),
        library("HoldfastWire", [logging, metrics, nioHTTP1] + nio),
        library("HoldfastRPC", ["HoldfastWire", nioSSL, nioWebSocket]),
        library("HoldfastSystemd", ["HoldfastCSystemd", "HoldfastExternalPrograms", logging]),
        library("HoldfastCommandLine", ["HoldfastSystemd", "HoldfastWire", argumentParser]),

        // The engine, and the process around it
        library("DependencyEngine", ["HoldfastCCrash", deque, logging, metrics] + lifecycle),
        library("DependencyEngineTools", ["DependencyEngine"]),
        library("DependencyEngineTesting", ["DependencyEngine"]),
        library("HoldfastProcesses", ["HoldfastCProcess", "HoldfastExternalPrograms"]),
        library("ProcessWorkers", ["DependencyEngine", "HoldfastCWorkerGuard", "HoldfastProcesses"] + nio),
        library(
            "EngineAgent",
            ["DependencyEngineTools", "HoldfastCAgent", "HoldfastCYAML", "HoldfastCommandLine", "ProcessWorkers"]
        ),

        // Rules without I/O, clock, task, lock or logger
        library("HoldfastConsensus", [forController("HoldfastCRaft"), deque]).linked(forRaft),
        library("HoldfastLeases", ["HoldfastConsensus"]),
        library("HoldfastHolding", [deque]),

        // The client
        library("HoldfastClient", ["HoldfastCFiles", "HoldfastExternalPrograms", "HoldfastHolding", "HoldfastRPC"]),
        library("HoldfastLeadership", ["HoldfastClient", "ProcessWorkers"]),

        // The controller
        library(
            "HoldfastController",
            ["DependencyEngine", "HoldfastCDashboard", "HoldfastCFiles", "HoldfastLeases", "HoldfastRPC"]
                + ["HoldfastCOpenSSL", "HoldfastCSQLite", "HoldfastCZlib"].map(forController)
        ).excluding("Dashboard/Page"),
        library("HoldfastManifolds", in: "manifolds", ["HoldfastController"]).excluding("README.md"),
        library("ControllerServices", ["DependencyEngine"]),
        library("EnginePlugins", ["DependencyEngine", "HoldfastCFiles", forController("HoldfastCElf")]),

        // Programs. The static program contains both libraries.
        library("HoldfastCommand", ["HoldfastClient", "HoldfastCommandLine", "HoldfastProcesses"]),
        library("HoldfastStackAgent", ["EngineAgent", "HoldfastLeadership"]),
        executable("holdfast", ["HoldfastCommand"]).linked(forQuickStart),
        executable("holdfast-agent", ["HoldfastStackAgent"]).linked(forQuickStart),
        executable(
            "holdfastd",
            ["ControllerServices", "EngineAgent", "EnginePlugins", "HoldfastLeadership", "HoldfastManifolds"]
        ).linked(forPlugins),
    ],
    swiftLanguageModes: [.v6]
)

// MARK: Tests

let engineTests: Dependencies = ["DependencyEngineTesting", "DependencyEngineTools", metricsTestKit]
let executables = "Tests/Support/Executables"

package.targets += [
    // Tests that only compute
    tests("CoreTests", ["HoldfastSimulator"]).excluding("FlowControlTests/Scenarios"),
    tests("LongTests", ["CoreTests"]),
    tests("LogStoreTests", ["HoldfastController"]),
    tests("SimulatorTests", ["HoldfastSimulator"]),
    tests("FuzzingTests", ["HoldfastFuzzTargets"]).excluding("Corpus"),

    // Tests of modules, which need threads and sockets. The guides' code is compiled as a user's module.
    tests("DependencyEngineTests", engineTests + ["HoldfastEngineProcess"]),
    .testTarget(
        name: "DocumentationTests",
        dependencies: ["HoldfastTestSupport"] + engineTests,
        path: "Tests/Unit/DocumentationTests",
        packageAccess: false
    ),
    tests("SupervisionTests", ["DependencyEngineTesting", "EngineAgent", nioEmbedded]),
    tests("ControllerTests", ["EnginePlugins", "HoldfastPeerTesting", nioEmbedded]),
    tests("ManifoldTests", ["DependencyEngineTesting", "HoldfastMetricsClient", "HoldfastPeerTesting", "holdfastd"]),
    tests("ClientTests", engineTests + ["HoldfastController", "HoldfastLeadership"]),
    tests("RPCTests", ["HoldfastController", "HoldfastMetricsClient", nioEmbedded]),
    tests("UtilitiesTests", ["HoldfastSystemd"]),
    tests("SampleTests", in: "Samples", ["holdfastd"]),

    // Tests with real programs. They need only our programs, or also other programs, systemd, or Debian's tools.
    tests("Harness", in: "Programs", ["HoldfastMetricsClient", "holdfastd"]),
    tests("ClusterTests", in: "Programs", ["Harness", "HoldfastBusyHolder", "holdfast-hello"]),
    tests("ProcessTests", in: "Programs", ["Harness", "HoldfastGuideCode"]),
    tests("SystemdTests", in: "Programs", ["Harness"]),
    tests("DebianTests", in: "Programs", ["Harness"]),

    // Libraries and programs for the tests
    .target(name: "HoldfastCTestWidth", path: "Tests/Support/CTestWidth"),
    library("HoldfastTestSupport", in: "Tests/Support/TestSupport", ["HoldfastCTestWidth"]),
    library("HoldfastMetricsClient", in: "Tests/Support/MetricsClient", ["HoldfastRPC"]),
    library("HoldfastPeerTesting", in: "Tests/Support/PeerTesting", ["HoldfastController"]),
    library("HoldfastFuzzTargets", in: "Tests/Support/FuzzTargets", ["HoldfastManifolds", nioEmbedded]),
    library("HoldfastSimulator", in: "Tests/Support/Simulator", ["HoldfastHolding", "HoldfastLeases"]),
    userLibrary("HoldfastGuideCode", in: "Tests/Support/GuideCode", ["HoldfastLeadership"]),
    executable("holdfast-simulate", in: "\(executables)/simulate", ["HoldfastSimulator", argumentParser]),
    executable("holdfast-fuzz", in: "\(executables)/fuzz", ["HoldfastFuzzTargets"]),
    executable("holdfast-shop", in: "\(executables)/shop", ["EngineAgent"]),
    executable("HoldfastEngineProcess", in: "\(executables)/EngineProcess", ["DependencyEngine"]),
    executable("HoldfastBusyHolder", in: "\(executables)/BusyHolder", ["HoldfastLeadership"]),
    executable("HoldfastAgingAgent", in: "\(executables)/AgingAgent", ["EngineAgent", "HoldfastLeadership"]),
    executable("HoldfastSystemdProcess", in: "\(executables)/SystemdProcess", ["HoldfastSystemd"]),
    userProgram("holdfast-hello", in: "\(executables)/hello", ["EngineAgent"]),
]

// MARK: Optional parts

/// The parts that our scripts add for one command. Their tests then replace all others.
let parts = Context.environment["HOLDFAST_PARTS", default: ""].split(separator: " ")
let keptTests = parts.contains("engine") ? ["DependencyEngineTests", "DocumentationTests"] : []
if !parts.isEmpty { package.targets.removeAll { $0.isTest && !keptTests.contains($0.name) } }

// The static program needs the static libraries of glibc, libstdc++ and libyaml, which not every system has.
if parts.contains("static") {
    let flags = [
        "-static-pie", "-Wno-unused-command-line-argument",
        "-Wl,--wrap=dlopen,--build-id=sha1,--icf=safe,-z,pack-relative-relocs",
    ]
    package.targets += [
        cLibrary("HoldfastCStatic"),
        executable("holdfast-static", ["HoldfastCommand", "HoldfastCStatic", "HoldfastStackAgent"])
            .linked(forQuickStart + [.unsafeFlags(flags.flatMap { ["-Xclang-linker", $0] })]),
    ]
}

if parts.contains("benchmarks") {
    package.dependencies.append(.package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", from: "0.2.0"))
    // The benchmarks start these programs.
    let programs: Dependencies = ["holdfastd", "holdfast", "leaseclaimer"]
    package.targets += [
        library(
            "HoldfastLoadReport",
            in: "Benchmarks/LoadReport",
            [product("Histogram", "hdrhistogram-swift")]
        ),
        executable(
            "leaseclaimer",
            in: "Benchmarks/leaseclaimer",
            ["HoldfastClient", "HoldfastCommandLine", "HoldfastLoadReport"]
        ),
        executable("holdfast-benchmarks", in: "Benchmarks", ["HoldfastMetricsClient"] + programs)
            .excluding("leaseclaimer", "LoadReport", "Peers", "Scripts", "juju-experiments.md", "juju-experiments.svg"),
        tests("LoadTests", ["leaseclaimer"]),
    ]
}

// Each example is a package of its own. As targets of this one, they share the build of the dependencies.
func example(_ name: String, in folder: String, _ uses: Dependencies) -> [Target] {
    let tested: Dependencies = [.target(name: name), "DependencyEngineTesting"]
    return [
        userProgram(name, in: "Examples/\(folder)/Sources", uses),
        .testTarget(name: "\(name)Tests", dependencies: tested, path: "Examples/\(folder)/Tests", packageAccess: false),
    ]
}

if parts.contains("examples") {
    package.targets += example("LeaderWorker", in: "LeaderWorker", ["HoldfastLeadership"])
    package.targets += example("Quotes", in: "Tutorial", ["DependencyEngine"] + nio)
    package.targets += [
        .testTarget(
            name: "AverageTests",
            dependencies: ["Average", "DependencyEngineTesting"],
            path: "Examples/PluginTemplate/Average/Tests"
        )
    ]
    let plugins = ["Greeter": "", "FileInput": "FileInput/", "Average": "Average/", "Outputs": "Outputs/"].sorted(by: <)
    for (name, folder) in plugins {
        package.targets.append(userLibrary(name, in: "Examples/PluginTemplate/\(folder)Sources", ["DependencyEngine"]))
    }
    let uses: Dependencies = ["EngineAgent", "HoldfastLeadership"] + plugins.map { .target(name: $0.key) }
    package.targets += [
        userProgram("monitor", in: "Examples/PluginTemplate/Agent", uses)
    ]
}

if parts.contains("bookmarks") {
    package.dependencies += [
        .package(url: "https://github.com/hummingbird-project/hummingbird", from: "2.28.1", traits: []),
        .package(url: "https://github.com/groue/GRDB.swift", from: "7.10.0"),
    ]
    let libraries = [product("GRDB", "GRDB.swift"), product("Hummingbird", "hummingbird")]
    package.targets += example("Bookmarks", in: "Bookmarks", ["EngineAgent"] + libraries)
}
