// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "stack",
    dependencies: [.package(name: "holdfast", path: "../..", traits: ["EngineAgent"])],
    targets: [.executableTarget(name: "stack", dependencies: [.product(name: "EngineAgent", package: "holdfast")])]
)
