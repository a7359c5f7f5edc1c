// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "quotes",
    dependencies: [
        .package(name: "holdfast", path: "../..", traits: []),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
    ],
    targets: [
        .executableTarget(
            name: "Quotes",
            dependencies: [
                .product(name: "DependencyEngine", package: "holdfast"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ]
        ),
        .testTarget(
            name: "QuotesTests",
            dependencies: ["Quotes", .product(name: "DependencyEngineTesting", package: "holdfast")]
        ),
    ]
)
