/// The sandbox's supervisor as a command line. Its modules are arguments, so that it needs no file on the node.
enum SupervisorProgram {
    static let command: [String] =
        ["/usr/bin/env", "python3", "-I", "-S", "-c", loader]
        + modules.flatMap { [$0.name, String(decoding: $0.source, as: UTF8.self)] }

    /// Each imports only those before it.
    private static let modules: [(name: String, source: [UInt8])] = [
        ("sandbox_job", PackageResources.sandbox_job_py),
        ("sandbox_network", PackageResources.sandbox_network_py),
        ("sandbox_user", PackageResources.sandbox_user_py),
        ("sandbox_mounts", PackageResources.sandbox_mounts_py),
        ("sandbox_launcher", PackageResources.sandbox_launcher_py),
        ("sandbox_limits", PackageResources.sandbox_limits_py),
        ("__main__", PackageResources.sandbox_supervisor_py),
    ]

    private static let loader = """
        import sys, types
        for name, source in zip(sys.argv[1::2], sys.argv[2::2]):
            module = sys.modules.setdefault(name, types.ModuleType(name))
            exec(compile(source, name, "exec"), vars(module))
        """
}
