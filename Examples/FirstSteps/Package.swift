// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "first-steps",
    dependencies: [
        .package(name: "holdfast", path: "../..", traits: []),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
    ],
    targets: [
        .executableTarget(
            name: "Tides",
            dependencies: [
                .product(name: "DependencyEngine", package: "holdfast"),
                .product(name: "Logging", package: "swift-log"),
            ]
        )
    ]
)
