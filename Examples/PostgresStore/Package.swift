// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "postgres-store",
    products: [.library(name: "PostgresStore", targets: ["PostgresStore"])],
    dependencies: [.package(name: "holdfast", path: "../..", traits: [])],
    targets: [
        .systemLibrary(name: "CLibpq", pkgConfig: "libpq", providers: [.apt(["libpq-dev"])]),
        .target(
            name: "PostgresStore",
            dependencies: ["CLibpq", .product(name: "HoldfastClient", package: "holdfast")]
        ),
        .testTarget(name: "PostgresStoreTests", dependencies: ["PostgresStore"]),
    ],
    swiftLanguageModes: [.v6]
)
