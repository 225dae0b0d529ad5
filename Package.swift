// swift-tools-version: 6.2
import PackageDescription

/// Set by scripts/sanitize and scripts/fuzz for a build of their own: our modules then tell libFuzzer which branches they take,
/// check that no object is changed from two places at once, and there is one program, `meshfuzz`, instead of the others.
let isFuzzed = Context.environment["MESHNODE_FUZZ"] == "1"
let instrumentation: [SwiftSetting] = isFuzzed ? [.unsafeFlags(["-sanitize=fuzzer", "-enable-testing"])] : []

/// That check would cost every change of an object two calls; the compiler checks the rest in all builds.
let exclusivity: [SwiftSetting] =
    isFuzzed ? [] : [.unsafeFlags(["-enforce-exclusivity=unchecked"], .when(configuration: .release))]

// Another compiler has other warnings, so they are errors only with the one that `.swift-version` names.
#if compiler(>=6.3.1) && compiler(<6.3.2)
    let warnings: [SwiftSetting] = [.treatAllWarnings(as: .error)]
#else
    let warnings: [SwiftSetting] = []
#endif

/// Every target of ours is held to the same rules; packages we depend on are not.
let settings: [SwiftSetting] =
    instrumentation + exclusivity + [.swiftLanguageMode(.v6)] + warnings + [
        .strictMemorySafety(),
        .enableUpcomingFeature("ExistentialAny"),
        .enableUpcomingFeature("InternalImportsByDefault"),
        .enableUpcomingFeature("MemberImportVisibility"),
        .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
        .enableExperimentalFeature("Lifetimes"),
    ]

/// A third of a simulation is spent in Swift's runtime, and calls into a shared library cost more (docs/internals/contributing.md).
let staticRuntime: [LinkerSetting] =
    [.unsafeFlags(["-static-stdlib", "-use-ld=lld"])]
    + ["_FoundationCShims", "_FoundationCollections", "swiftSynchronization"].map { .linkedLibrary($0) }

/// `build_release` and `build_daemon` set the variable for the daemon, and it changes only the link. It cannot be the
/// default: the tests inherit meshnode's linker settings, and Swift Testing loads the shared runtime.
let isStatic = Context.environment["MESHNODE_STATIC"] == "1"
/// The process tests start the program thousands of times, and at a fixed address it needs no relocation.
let fixedAddress = LinkerSetting.unsafeFlags(["-Xclang-linker", "-no-pie"], .when(configuration: .debug))
let daemonRuntime: [LinkerSetting] =
    isStatic ? staticRuntime + ["CoreFoundation", "_FoundationICU"].map { .linkedLibrary($0) } + [fixedAddress] : []

/// Debian 13's libcrypto.a calls zlib and zstd. RocksDB loads both anyway.
let staticLibcrypto: [LinkerSetting] = [":libcrypto.a", "z", "zstd"].map { .linkedLibrary($0) }
/// A libcrypto.so in the packages would replace the newer one that the system's libpq needs.
let libcrypto: [LinkerSetting] =
    isStatic
    ? staticLibcrypto + [.unsafeFlags(["-Xlinker", "--exclude-libs=libcrypto.a"])]
    : [.linkedLibrary("crypto")]

let deque: Target.Dependency = .product(name: "DequeModule", package: "swift-collections")
let heap: Target.Dependency = .product(name: "HeapModule", package: "swift-collections")
let collections = [deque, heap]
let nio: [Target.Dependency] = [
    .product(name: "NIOCore", package: "swift-nio"),
    .product(name: "NIOPosix", package: "swift-nio"),
]
let logging: Target.Dependency = .product(name: "Logging", package: "swift-log")
let metrics: Target.Dependency = .product(name: "Metrics", package: "swift-metrics")
let http: [Target.Dependency] = [
    .product(name: "Hummingbird", package: "hummingbird"),
    .product(name: "HummingbirdCore", package: "hummingbird"),
    .product(name: "HTTPTypes", package: "swift-http-types"),
    .product(name: "NIOHTTPTypes", package: "swift-nio-extras"),
    .product(name: "NIOHTTP1", package: "swift-nio"),
    .product(name: "NIOWebSocket", package: "swift-nio"),
]
let tls: Target.Dependency = .product(name: "NIOSSL", package: "swift-nio-ssl")
let tlsEvents: Target.Dependency = .product(name: "NIOTLS", package: "swift-nio")
let httpClient: Target.Dependency = .product(name: "AsyncHTTPClient", package: "async-http-client")
let http1: Target.Dependency = .product(name: "NIOHTTP1", package: "swift-nio")
let webSocket: Target.Dependency = .product(name: "NIOWebSocket", package: "swift-nio")
let subprocess: Target.Dependency = .product(name: "Subprocess", package: "swift-subprocess")
let systemPackage: Target.Dependency = .product(name: "SystemPackage", package: "swift-system")
let signals: Target.Dependency = .product(name: "UnixSignals", package: "swift-service-lifecycle")
let lifecycle: Target.Dependency = .product(name: "ServiceLifecycle", package: "swift-service-lifecycle")
let arguments: Target.Dependency = .product(name: "ArgumentParser", package: "swift-argument-parser")

/// Tests use `@testable`, which release builds must be told to allow. It keeps the optimizer from removing code, so
/// only the scripts that build tests in release set the variable.
let testing = Context.environment["MESHNODE_TESTABLE"] == "1" ? ["-enable-testing"] : []

/// The state machines have their planted bugs only in builds for tests. See `Planted` in MeshCore.
let plantedBugs = SwiftSetting.define("PLANTED_BUGS", testing.isEmpty && !isFuzzed ? .when(configuration: .debug) : nil)

/// The state machines of the mesh, and what they share.
let core = ["MeshCore", "MeshMembership", "MeshCapabilities", "MeshRaft", "MeshMailboxes", "MeshPlacement"]

/// Above the engine, inlining across modules would only lengthen the build.
let notInlined: Set = [
    "MeshAgents", "MeshAstromesh", "MeshChannels", "MeshDaemon", "MeshGateway", "MeshKnowledge", "MeshModels",
    "MeshProtocols",
    "MeshSandbox", "MeshServices", "MeshServing", "MeshWorkspaces",
]

/// The targets in each folder of Sources, lowest layer first. Tests has the same folders.
let layers: KeyValuePairs<String, [String]> = [
    "Base": ["MeshCore", "MeshSupport", "MeshClient"],
    "Cluster": core.dropFirst() + ["MeshAPI", "MeshTransport", "MeshStorage", "MeshRuntime"],
    "Engine": [
        "MeshDocuments", "MeshWorkers", "MeshRuns", "MeshStore", "MeshWorkspaces", "MeshJournal", "MeshRunActors",
        "MeshEngine",
    ],
    "Models": ["MeshModels", "MeshServing"],
    "Agents": ["MeshSandbox", "MeshServices", "MeshKnowledge", "MeshAstromesh", "MeshAgents", "MeshChannels"],
    "SDK": ["MeshActors", "Mesh"],
]

/// The path of a target below Sources or Tests.
func place(of name: String) -> String { layers.first { $0.value.contains(name) }.map { "\($0.key)/\(name)" } ?? name }

func module(
    _ name: String, _ dependencies: [Target.Dependency] = [], path: String? = nil, exclude: [String] = [],
    resources: [Resource]? = nil
) -> Target {
    let flags = testing + (notInlined.contains(name) ? [] : ["-cross-module-optimization"])
    // Unoptimized, the JSON coder, the core and large manifests would take most of the time of the process tests.
    let isOptimized = (core + ["MeshAPI", "MeshWorkspaces"]).contains(name)
    // Alone, -O would drop the core's `assert`s and the messages of its `precondition`s.
    let checks = core.contains(name) ? ["-assert-config", "Debug"] : []
    let optimized: [SwiftSetting] = isOptimized ? [.unsafeFlags(["-O"] + checks, .when(configuration: .debug))] : []
    return .target(
        name: name, dependencies: dependencies, path: path ?? "Sources/" + place(of: name), exclude: exclude,
        resources: resources,
        swiftSettings: settings + optimized + [plantedBugs, .unsafeFlags(flags, .when(configuration: .release))],
        linkerSettings: ["MeshGateway", "MeshSandbox", "MeshServing", "MeshWorkspaces"].contains(name) ? libcrypto : [])
}
func program(
    _ name: String, _ dependencies: [Target.Dependency], path: String? = nil, linking: [LinkerSetting] = [],
    resources: [Resource]? = nil
) -> Target {
    // The daemon's program is only its command line, which is not worth optimizing (docs/internals/building.md).
    let flags = testing + (name == "meshnode" ? ["-Onone"] : [])
    return .executableTarget(
        name: name, dependencies: dependencies, path: path, resources: resources,
        swiftSettings: settings + [.unsafeFlags(flags, .when(configuration: .release))],
        linkerSettings: linking)
}
func tests(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
    // What is tested is optimized, as users get it; to optimize the tests as well would only take long.
    .testTarget(
        name: name + "Tests", dependencies: dependencies, path: "Tests/\(place(of: name))Tests",
        swiftSettings: settings + [.unsafeFlags(["-Onone"])])
}

let sandboxScripts: [Resource] =
    [
        "filter", "job", "launcher", "limits", "loader", "mounts", "namespaces", "network", "supervisor", "system",
        "user",
    ]
    .map { .embedInCode("Supervisor/sandbox_\($0).py") }
    + [.embedInCode("list_libraries.py"), .embedInCode("Git/git_lfs_fallback.py")]
    + [.embedInCode("Images/fetch_image.py")]

/// What users get, and the tests that a fuzzing build leaves out.
let programs: [Target] = [
    module(
        "MeshDaemon",
        [
            "MeshCore", "MeshAPI", "MeshDocuments", "MeshTransport", "MeshStorage", "MeshRuntime", "MeshWorkers",
            "MeshModels", "MeshAgents", "MeshChannels", "MeshGateway", "MeshProtocols", "MeshServing", "CNVML",
            "CLZ4Frame", signals,
            lifecycle,
            logging, metrics,
        ] + nio),
    program(
        "meshnode",
        [
            "MeshRuns", "MeshSupport", "MeshClient", "CEditLine", "CTemplates", "CWidth",
            "MeshCore", "MeshAPI", "MeshDocuments", "MeshTransport", "MeshStorage", "MeshWorkers", "MeshGateway",
            "MeshAgents", "MeshModels", "MeshServing", "MeshDaemon", arguments, signals, http1, subprocess,
            systemPackage,
            logging, tls,
        ] + nio, linking: daemonRuntime,
        resources: [.embedInCode("Commands/start_worker.py"), .embedInCode("Commands/watch_input.py")]),
    program("meshlibbench", ["MeshActors", "Mesh"], path: "Tests/meshlibbench"),
    tests("Mesh", ["Mesh", logging, lifecycle]),
    .executableTarget(
        name: "conformance", dependencies: ["Mesh", logging, lifecycle, signals], path: "Tests/conformance/swift",
        swiftSettings: settings),
    .executableTarget(
        name: "runsim",
        dependencies: ["MeshAgents", "MeshEngine", "MeshModels", "MeshServices", "MeshRuntime", arguments, logging]
            + collections,
        path: "Tests/runsim",
        swiftSettings: settings,
        // Swift's runtime must read the virtual clock too.
        linkerSettings: [.unsafeFlags(["-Xlinker", "--export-dynamic-symbol=clock_gettime"])]),
    program("meshsim", ["MeshCore", "MeshSimulation", arguments], path: "Tests/meshsim", linking: staticRuntime),
    program(
        "meshbench",
        [
            "MeshCore", "MeshTransport", "MeshStorage", "MeshRuntime", "MeshAPI", "CSodium", "CMallocCounter",
            arguments, logging,
        ] + nio, path: "Tests/meshbench"),
    tests(
        "MeshGateway",
        [
            "MeshGateway", "MeshProtocols", "MeshEngine", "MeshAgents", "MeshModels", "MeshAPI", "MeshCore", logging,
            metrics, httpClient,
        ]
            + http + nio),
    tests("MeshModels", ["MeshModels", "MeshRuns", "MeshAPI", "MeshCore", "MeshDocuments", http1] + nio),
    tests(
        "MeshAgents",
        [
            "MeshAgents", "MeshEngine", "MeshStore", "MeshAstromesh", "MeshCore", "MeshAPI", "MeshDocuments",
            "MeshModels", "MeshWorkers", http1, logging,
        ] + nio),
    tests("MeshChannels", ["MeshChannels"]),
    tests(
        "MeshDaemon", ["MeshDaemon", "MeshAPI", "MeshDocuments", "MeshCore", "MeshRuntime", "MeshTransport", logging]),
    tests(
        "meshnode",
        [
            "meshnode", "MeshDaemon", "MeshAgents", "MeshEngine", "MeshAPI", "MeshDocuments", "MeshCore", "MeshStorage",
            "MeshTransport", "MeshClient", "MeshSupport",
            arguments, logging, subprocess,
        ]),
]

/// Links libFuzzer's runtime, and compiles only a few parsers of MeshDaemon and meshnode instead of all their files.
let fuzzers: [Target] = [
    .executableTarget(
        name: "meshfuzz",
        dependencies: [
            "MeshCore", "MeshTransport", "MeshStorage", "MeshRuntime", "MeshGateway", "MeshAPI", "MeshDocuments",
            "MeshAgents", "MeshChannels", logging,
        ] + http + nio,
        path: "Tests/fuzz", exclude: ["corpus"], swiftSettings: settings + [.enableExperimentalFeature("Extern")],
        linkerSettings: [.unsafeFlags(["-sanitize=fuzzer"])])
]

/// `scripts/test` sets this to names of modules, separated by commas, so that only their tests are built.
let areas = Context.environment["MESHNODE_AREA"]?.split(separator: ",").map { "\($0)Tests" }

let package = Package(
    name: "meshnode",
    products: isFuzzed
        ? []
        : [
            .library(name: "Mesh", targets: ["Mesh"]),
            .executable(name: "meshnode", targets: ["meshnode"]),
            .executable(name: "meshlibbench", targets: ["meshlibbench"]),
            .executable(name: "meshsim", targets: ["meshsim"]),
            .executable(name: "meshbench", targets: ["meshbench"]),
        ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-collections", .upToNextMinor(from: "1.6.0")),
        .package(url: "https://github.com/apple/swift-nio", .upToNextMinor(from: "2.101.2")),
        .package(url: "https://github.com/apple/swift-log", .upToNextMinor(from: "1.16.2")),
        .package(url: "https://github.com/apple/swift-metrics", .upToNextMinor(from: "2.13.0")),
        .package(url: "https://github.com/apple/swift-argument-parser", .upToNextMinor(from: "1.8.2")),
        .package(url: "https://github.com/hummingbird-project/hummingbird", .upToNextMinor(from: "2.28.1")),
        .package(url: "https://github.com/apple/swift-http-types", .upToNextMinor(from: "1.8.0")),
        .package(url: "https://github.com/apple/swift-nio-extras", .upToNextMinor(from: "1.35.2")),
        .package(url: "https://github.com/swift-server/async-http-client", .upToNextMinor(from: "1.37.0")),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", .upToNextMinor(from: "2.13.0")),
        .package(url: "https://github.com/swiftlang/swift-subprocess", .upToNextMinor(from: "1.0.2")),
        .package(url: "https://github.com/apple/swift-system", .upToNextMinor(from: "1.8.1")),
        // `ServerName` reads its private fields, which any release may rename.
        .package(url: "https://github.com/apple/swift-nio-ssl", exact: "2.37.6"),
    ],
    targets: [
        .systemLibrary(name: "CXXHash", path: "Sources/Base/C/CXXHash", providers: [.apt(["libxxhash-dev"])]),
        .systemLibrary(
            name: "CSodium", path: "Sources/Base/C/CSodium", pkgConfig: "libsodium",
            providers: [.apt(["libsodium-dev"])]),
        .systemLibrary(
            name: "CLZ4", path: "Sources/Base/C/CLZ4", pkgConfig: "liblz4", providers: [.apt(["liblz4-dev"])]),
        .systemLibrary(
            name: "CLZ4Frame", path: "Sources/Base/C/CLZ4Frame", pkgConfig: "liblz4", providers: [.apt(["liblz4-dev"])]),
        .systemLibrary(
            name: "CYAML", path: "Sources/Base/C/CYAML", pkgConfig: "yaml-0.1", providers: [.apt(["libyaml-dev"])]),
        .systemLibrary(
            name: "CPCRE2", path: "Sources/Base/C/CPCRE2", pkgConfig: "libpcre2-8", providers: [.apt(["libpcre2-dev"])]),
        .systemLibrary(name: "CLibcrypto", path: "Sources/Base/C/CLibcrypto", providers: [.apt(["libssl-dev"])]),
        .systemLibrary(name: "CZlib", path: "Sources/Base/C/CZlib", providers: [.apt(["zlib1g-dev"])]),
        .systemLibrary(name: "CGumbo", path: "Sources/Base/C/CGumbo", providers: [.apt(["libgumbo-dev"])]),
        .systemLibrary(name: "CWidth", path: "Sources/Base/C/CWidth"),
        .systemLibrary(name: "CEditLine", path: "Sources/Base/C/CEditLine", providers: [.apt(["libedit-dev"])]),
        .systemLibrary(
            name: "CRocksDB", path: "Sources/Base/C/CRocksDB", pkgConfig: "rocksdb",
            providers: [.apt(["librocksdb-dev"])]),
        // Types of NVIDIA's management library, which is opened at run time.
        .systemLibrary(name: "CNVML", path: "Sources/Base/C/CNVML"),
        // What of Linux Swift's Glibc module does not show: sendmmsg for batches of datagrams, adjtimex.
        .target(name: "CDatagrams", path: "Sources/Base/C/CDatagrams"),
        // The OpenAPI document, the dashboard's files and the project templates, as C strings.
        .target(name: "COpenAPI", path: "Sources/Base/C/COpenAPI", exclude: ["openapi.yaml"]),
        .target(name: "CDashboard", path: "Sources/Base/C/CDashboard"),
        .target(name: "CTemplates", path: "Sources/Base/C/CTemplates"),
        // Counts allocations, for meshbench.
        .target(name: "CMallocCounter", path: "Sources/Base/C/CMallocCounter"),

        module("MeshCore", [heap]),
        module("MeshMembership", ["MeshCore", heap]),
        module("MeshCapabilities", ["MeshMembership"]),
        module("MeshRaft", ["MeshCore", deque]),
        module("MeshMailboxes", ["MeshRaft"] + collections),
        module("MeshPlacement", ["MeshCapabilities", "MeshMailboxes"]),
        module("MeshSupport"),
        module("MeshClient", ["MeshSupport", httpClient, http1, tls, webSocket] + nio),
        module("MeshTransport", ["MeshMembership", "CDatagrams", "CSodium", "CLZ4", logging, metrics] + nio),
        module("MeshStorage", ["MeshRaft", "CRocksDB", "CXXHash", logging, metrics] + collections),
        module("MeshAPI", ["MeshPlacement", logging] + collections),
        module("MeshDocuments", ["MeshAPI", "MeshCore", "CYAML", "CPCRE2"]),
        module("MeshRuntime", ["MeshAPI", "MeshCore", logging, metrics] + collections),
        module("MeshWorkers", ["MeshAPI", "MeshCore", logging, subprocess, systemPackage] + collections),
        module(
            "MeshModels",
            [
                "MeshRuns", "MeshAPI", "MeshCore", "MeshDocuments", "MeshSupport", "MeshClient", httpClient, http1, tls,
                webSocket,
            ] + nio),
        module("MeshRuns", ["MeshAPI", "MeshCore", "MeshDocuments"]),
        module("MeshStore", ["MeshRuns", "MeshAPI", "MeshCore"]),
        module(
            "MeshWorkspaces",
            ["MeshStore", "MeshRuns", "MeshAPI", "MeshCore", "CSodium", "CLZ4", "CLibcrypto", "CZlib"]),
        module("MeshJournal", ["MeshWorkers", "MeshWorkspaces", "MeshSupport", metrics] + collections),
        module("MeshRunActors", ["MeshJournal"]),
        module(
            "MeshEngine",
            [
                "MeshRunActors", "MeshStore", "MeshRuns", "MeshCore", "MeshAPI", "MeshDocuments", "MeshWorkers",
                "MeshSupport",
                "MeshWorkspaces", logging, metrics,
            ] + collections),
        module("MeshServices", ["MeshEngine", "MeshModels", httpClient, http1] + nio),
        module("MeshProtocols", ["MeshGateway"] + http + nio),
        module("MeshAstromesh", ["MeshRuns", "MeshAPI", "MeshDocuments"]),
        module(
            "MeshKnowledge", ["MeshServices", "MeshEngine", "MeshModels", "CGumbo", httpClient, http1] + nio,
            resources: [.embedInCode("Documents/read_document.py")]),
        module(
            "MeshSandbox",
            ["MeshModels", "MeshWorkers", "MeshWorkspaces", "CLibcrypto", "CZlib", httpClient, http1, tls, tlsEvents]
                + nio,
            resources: sandboxScripts),
        module(
            "MeshAgents",
            [
                "MeshKnowledge", "MeshServices", "MeshEngine", "MeshStore", "MeshAstromesh", "MeshRuns", "MeshSupport",
                "MeshCore", "MeshAPI", "MeshDocuments", "MeshModels", "MeshWorkers", "CSodium", httpClient, http1,
                "MeshSandbox", logging, metrics,
            ] + nio),
        module("MeshChannels", ["MeshAgents", httpClient, http1, logging] + nio),
        module(
            "MeshGateway",
            [
                "MeshServing", "MeshAgents", "MeshModels", "MeshWorkers", "MeshAPI", "MeshCore", "CSodium", httpClient,
                tls, "CLibcrypto", logging, metrics, "COpenAPI", "CDashboard", "MeshDocuments", "MeshSupport",
            ] + http + nio, exclude: ["Dashboard/Files"]),
        module(
            "MeshServing",
            [
                "MeshCore", "MeshAPI", "MeshDocuments", "MeshModels", "MeshWorkers", "CLibcrypto", httpClient, http1,
                "MeshRuns", logging, metrics, systemPackage,
            ] + nio, resources: [.embedInCode("Replicas/onnx_server.py"), .embedInCode("Replicas/onnx_chat_server.py")]),
        module("MeshActors", ["MeshSupport", logging, lifecycle] + collections),
        module(
            "Mesh",
            [
                "MeshActors", "MeshRuns", "MeshAPI", "MeshCore", "MeshDocuments", http1, tls, logging, lifecycle,
                "MeshSupport", "MeshClient", webSocket,
            ] + nio),
        module("MeshSimulation", ["MeshAPI", "MeshCore", "MeshRuntime"] + collections, path: "Tests/MeshSimulation"),

        tests("MeshCore", ["MeshCore"]),
        tests("MeshMembership", ["MeshMembership"]),
        tests("MeshCapabilities", ["MeshCapabilities"]),
        tests("MeshRaft", ["MeshRaft"]),
        tests("MeshMailboxes", ["MeshMailboxes"]),
        tests("MeshPlacement", ["MeshPlacement"]),
        tests("MeshEngine", ["MeshEngine"]),
        tests("MeshSupport", ["MeshSupport"]),
        tests("MeshAPI", ["MeshAPI", "MeshCore"]),
        tests("MeshActors", ["MeshActors", logging]),
        tests("MeshTransport", ["MeshTransport", "MeshCore", logging] + nio),
        tests("MeshStorage", ["MeshStorage", "MeshCore"]),
        tests("MeshDocuments", ["MeshDocuments", "MeshAPI", "MeshCore"]),
        tests("MeshRuntime", ["MeshRuntime", "MeshAPI", "MeshStorage", "MeshCore", logging]),
        tests("MeshWorkers", ["MeshWorkers", "MeshAPI", "MeshCore", logging]),
        tests("MeshServing", ["MeshServing", "MeshAPI", "MeshCore", "MeshDocuments"]),
        tests("MeshSimulation", ["MeshSimulation", "MeshCore"]),
    ] + (isFuzzed ? fuzzers : programs)
)

if let areas { package.targets.removeAll { $0.isTest && !areas.contains($0.name) } }

// SwiftPM compiles a module again only if a direct dependency has changed. But its code also contains the layout of types
// from indirect ones, so an incremental build could link two layouts of one type. Those of our own are made direct here.
for target in package.targets {
    let modules = package.targets.filter { $0.name.hasPrefix("Mesh") }
    func ownModules(of target: Target) -> [Target] {
        target.dependencies.compactMap { dependency in
            guard case .byNameItem(let name, _) = dependency else { return nil }
            return modules.first { $0.name == name }
        }
    }
    while case let direct = ownModules(of: target),
        let indirect = direct.flatMap(ownModules).first(where: { module in !direct.contains { $0 === module } })
    {
        target.dependencies.append(.byName(name: indirect.name))
    }
}
