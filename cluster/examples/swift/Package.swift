// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "Report",
    // Outside this repository, write .package(url: "URL OF THE REPOSITORY", branch: "main").
    dependencies: [.package(name: "meshnode", path: "../../..")],
    targets: [.executableTarget(name: "Report", dependencies: [.product(name: "Mesh", package: "meshnode")])]
)
