internal import FoundationEssentials

/// How the command line starts an SDK's worker.
enum WorkerLanguage {
    case python
    /// Also JavaScript.
    case typescript

    /// - Parameter arguments: those of `meshnode worker`.
    init(arguments: [String]) {
        // The TypeScript SDK says how to turn CommonJS into a module.
        let isForNode = arguments.contains { Self.isScript($0) || $0.hasSuffix(".cjs") || $0.hasSuffix(".cts") }
        self = isForNode ? .typescript : .python
    }

    static func isScript(_ path: String) -> Bool { [".ts", ".mts", ".js", ".mjs"].contains(where: path.hasSuffix) }

    var installHint: String {
        switch self {
        case .python: "install Python 3.10 or later, or set MESHNODE_PYTHON"
        case .typescript: "install Node 22.18 or later, or set MESHNODE_NODEJS"
        }
    }

    func interpreter(in directory: String, adding variables: [String: String] = [:]) -> String {
        let environment = ProcessInfo.processInfo.environment.merging(variables) { $1 }
        guard self == .python else { return environment["MESHNODE_NODEJS"] ?? "node" }
        let candidates = [environment["VIRTUAL_ENV"], directory + "/.venv"].compactMap { $0.map { $0 + "/bin/python" } }
        return environment["MESHNODE_PYTHON"] ?? candidates.first(where: FileManager.default.isExecutableFile)
            ?? "python3"
    }

    func arguments(_ targets: [String], stopsWithInput: Bool) -> [String] {
        switch self {
        case .python: ["-c", (stopsWithInput ? Self.watchInputInPython : "") + Self.startPython, "worker"] + targets
        case .typescript: ["-e", Self.startNode + (stopsWithInput ? Self.watchInputInNode : ""), "--"] + targets
        }
    }

    private static let startPython = String(decoding: PackageResources.start_worker_py, as: UTF8.self)
    private static let watchInputInPython = String(decoding: PackageResources.watch_input_py, as: UTF8.self)

    /// The package is the one that the first file imports.
    private static let startNode = #"""
        const fail = (text) => { console.error("error: " + text); process.exit(2); };
        if (process.versions.node.localeCompare("22.18", "en", { numeric: true }) < 0) {
          fail(`${process.execPath} is Node ${process.versions.node}; \#(Self.typescript.installHint)`);
        }
        const words = process.argv.slice(1), file = words.find((word) => /\.m?[jt]s$/.test(word));
        let found;
        try { found = require("node:module").createRequire(require("node:path").resolve(file)).resolve("meshnode/cli"); }
        catch { fail(`${file} needs the package meshnode; run \#(TypeScriptTemplate.install)`); }
        import(require("node:url").pathToFileURL(found)).then((cli) => cli.main(words));

        """#
    /// In a thread, which also ends a worker whose event loop is blocked.
    private static let watchInputInNode = #"""
        new (require("node:worker_threads").Worker)(`
          new (require("node:net").Socket)({ fd: 0, writable: false }).resume().on("end", () => {
            process.kill(process.pid, "SIGTERM");
            setTimeout(() => {
              require("node:fs").writeSync(2, "dev ends a worker after 3 s; its unfinished steps will execute again\\n");
              process.kill(process.pid, "SIGKILL");
            }, 3000);
          });`, { eval: true }).unref();
        """#
}
