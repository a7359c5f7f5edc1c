// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "leader-worker",
    platforms: [.macOS(.v15)],
    dependencies: [.package(name: "holdfast", path: "../..")],
    targets: [
        .executableTarget(
            name: "LeaderWorker",
            dependencies: [
                .product(name: "DependencyEngine", package: "holdfast"),
                .product(name: "HoldfastClient", package: "holdfast"),
                .product(name: "HoldfastLeadership", package: "holdfast"),
            ]
        ),
        .testTarget(name: "LeaderWorkerTests", dependencies: ["LeaderWorker"]),
    ],
    swiftLanguageModes: [.v6]
)
