// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "monitor",
    dependencies: [
        .package(name: "holdfast", path: "../..", traits: []),
        .package(path: "FileInput"),
        .package(path: "Average"),
        .package(path: "Outputs"),
    ],
    targets: [
        .target(
            name: "Greeter",
            dependencies: [.product(name: "DependencyEngine", package: "holdfast")],
            path: "Sources"
        ),
        .executableTarget(
            name: "monitor",
            dependencies: [
                "FileInput", "Average", "Outputs", "Greeter",
                .product(name: "EngineAgent", package: "holdfast"),
                .product(name: "HoldfastClient", package: "holdfast"),
                .product(name: "HoldfastLeadership", package: "holdfast"),
            ],
            path: "Agent"
        ),
    ]
)
