// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "Outputs",
    products: [.library(name: "Outputs", targets: ["Outputs"])],
    dependencies: [.package(name: "holdfast", path: "../../..", traits: [])],
    targets: [
        .target(
            name: "Outputs",
            dependencies: [.product(name: "DependencyEngine", package: "holdfast")],
            path: "Sources"
        )
    ]
)
