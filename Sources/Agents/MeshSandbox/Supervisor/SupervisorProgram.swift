internal import MeshAPI
internal import MeshMembership
internal import MeshPlacement
internal import MeshRuns

/// The sandbox's supervisor as a command line. Its modules are arguments, so that it needs no file on the node.
enum SupervisorProgram {
    static let systemPath = ["/usr/local/bin", "/usr/bin", "/bin"]
    /// The node's Python, for a program that is the next argument.
    static let python = ["/usr/bin/env", "python3", "-I", "-S", "-c"]
    /// With them, a program inherits no other variable.
    static let variables = [
        Label(Inheritance.variable, ""), Label("PATH", systemPath.joined(separator: ":")), Label("LANG", "C.UTF-8"),
    ]

    /// With a job it runs that server. Without one it takes calls, as `sandbox_loader.py` describes.
    static func exec(serving job: Sandbox.Job? = nil) -> ActorDefinition.Exec {
        let search = Label("SEARCH", Secrets.environment["PATH"] ?? Self.systemPath.joined(separator: ":"))
        let server = job.map { [Label("MESHNODE_SANDBOX", JSONValue(encoding: $0).json)] } ?? []
        return .init(command: Self.command, environment: Self.variables + [search] + server)
    }

    private static let command: [String] =
        python + [String(decoding: PackageResources.sandbox_loader_py, as: UTF8.self)]
        + modules.flatMap { [$0.name, String(decoding: $0.source, as: UTF8.self)] }

    /// Each imports only those before it.
    private static let modules: [(name: String, source: [UInt8])] = [
        ("sandbox_filter", PackageResources.sandbox_filter_py),
        ("sandbox_system", PackageResources.sandbox_system_py),
        ("sandbox_job", PackageResources.sandbox_job_py),
        ("sandbox_network", PackageResources.sandbox_network_py),
        ("sandbox_user", PackageResources.sandbox_user_py),
        ("sandbox_mounts", PackageResources.sandbox_mounts_py),
        ("sandbox_namespaces", PackageResources.sandbox_namespaces_py),
        ("sandbox_launcher", PackageResources.sandbox_launcher_py),
        ("sandbox_limits", PackageResources.sandbox_limits_py),
        ("sandbox_supervisor", PackageResources.sandbox_supervisor_py),
    ]
}
