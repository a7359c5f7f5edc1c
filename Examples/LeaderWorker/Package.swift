// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "leader-worker",
    dependencies: [.package(name: "holdfast", path: "../..", traits: [])],
    targets: [
        .executableTarget(
            name: "LeaderWorker",
            dependencies: [
                .product(name: "DependencyEngine", package: "holdfast"),
                .product(name: "HoldfastClient", package: "holdfast"),
                .product(name: "HoldfastLeadership", package: "holdfast"),
            ]
        ),
        .testTarget(
            name: "LeaderWorkerTests",
            dependencies: ["LeaderWorker", .product(name: "DependencyEngineTesting", package: "holdfast")]
        ),
    ],
    swiftLanguageModes: [.v6]
)
