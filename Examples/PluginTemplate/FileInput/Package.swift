// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "FileInput",
    products: [.library(name: "FileInput", targets: ["FileInput"])],
    dependencies: [.package(name: "holdfast", path: "../../..", traits: [])],
    targets: [
        .target(
            name: "FileInput",
            dependencies: [.product(name: "DependencyEngine", package: "holdfast")],
            path: "Sources"
        )
    ]
)
