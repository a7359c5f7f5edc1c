// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "greeter",
    products: [.library(name: "Greeter", targets: ["Greeter"])],
    dependencies: [.package(name: "holdfast", path: "../..", traits: ["EngineAgent"])],
    targets: [
        .target(
            name: "Greeter",
            dependencies: [.product(name: "DependencyEngine", package: "holdfast")],
            path: "Sources"
        ),
        .executableTarget(
            name: "welcome",
            dependencies: ["Greeter", .product(name: "EngineAgent", package: "holdfast")],
            path: "Agent"
        ),
    ]
)
