// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "Average",
    products: [.library(name: "Average", targets: ["Average"])],
    dependencies: [.package(name: "holdfast", path: "../../..", traits: [])],
    targets: [
        .target(
            name: "Average",
            dependencies: [.product(name: "DependencyEngine", package: "holdfast")],
            path: "Sources"
        ),
        .testTarget(
            name: "AverageTests",
            dependencies: ["Average", .product(name: "DependencyEngineTesting", package: "holdfast")],
            path: "Tests"
        ),
    ]
)
