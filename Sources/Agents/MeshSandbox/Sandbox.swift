internal import MeshAPI
package import MeshDocuments
internal import MeshMembership
package import MeshPlacement
internal import MeshRuns
internal import MeshWorkspaces
internal import Synchronization

/// The limits of a confined program, and what it may read besides the system's software.
package struct Sandbox: Sendable {
    /// What `sandbox_supervisor.py` starts.
    package struct Job: Encodable, Sendable {
        /// An unpacked image, whose `root` is in the same cache as the tree.
        package struct Image: Encodable, Sendable {
            let root: String
            let variables: [String: String]

            package init(root: String, variables: [String: String]) { (self.root, self.variables) = (root, variables) }
        }

        package var command: [String]
        package var environment: [String: String] = [:]
        package var directory = "/state"
        /// Where the input is put, if it is not the standard input.
        package var script: String?
        /// Nil for a server, which keeps its standard streams and has no files.
        var seconds: Double?
        fileprivate var memory = 0
        fileprivate var processes = 0
        fileprivate var sharesMemory = false
        fileprivate var read: [String] = []
        fileprivate var hidden: [String] = []
        /// The `WorkTree`'s path, its bytes and entries, and whether its skills are shown. Without it, `/state` is in memory.
        package var tree: String?
        package var used: [Int] = []
        package var skills = false
        /// A directory in the same cache as the tree, over which the tree's `state` is mounted as an overlay.
        package var layer: String?
        package var image: Image?
        /// The paths below `/state` that are scratch space. With them, `/tmp` is in the tree too.
        package var scratch: [String]?
        /// The free bytes that must remain on the tree's disk.
        package var reserve = 0
        var network: SandboxProxy.Plan?
        private let programs = GitPrograms.files
        /// The most bytes and entries that the tree may have.
        package var disk = WorkspaceLimits.bytes
        package var count = WorkspaceLimits.count
        private let scratchBytes = ScratchSpace.bytesMax
        private let output = Sandbox.outputBytesMax

        package init(command: [String]) { self.command = command }
    }

    package static let outputBytesMax = 64 << 20
    private static let nodePaths = Mutex<[String]>([])
    private static let offered = Mutex<[String]>([])
    private static let procFact = Mutex<Bool?>(nil)

    /// Whether the host has let the latest sandbox mount `/proc`. Nil until one has run, as in `obstacle`.
    package internal(set) static var hasProc: Bool? {
        get { Self.procFact.withLock { $0 } }
        set { Self.procFact.withLock { $0 = newValue } }
    }

    package var memory = 512 << 20
    package private(set) var processes = 256
    package private(set) var read: [String] = []
    package private(set) var scratch: ScratchSpace?
    package var network: SandboxNetwork?
    package private(set) var image: SandboxImage?
    package private(set) var sharesMemory = false
    package private(set) var usesOverlay = false

    init(memory: Int, read: [String]) { (self.memory, self.read) = (memory, read) }

    package init(limits fields: FieldReader?) throws {
        guard let fields else { return }
        if let text = try fields.optional("memory", as: JSONValue.self)?.text {
            guard let bytes = try? ByteCountText(parsing: text).bytes, 32 << 20...1 << 40 ~= bytes else {
                throw fields.error("memory", "must be a size from 32MiB to 1TiB", hint: "such as 512MiB")
            }
            self.memory = bytes
        }
        self.processes = try fields.integer("processes", in: 1...4_096) ?? self.processes
        self.scratch = try ScratchSpace(in: fields)
        self.network = try SandboxNetwork(in: fields)
        self.image = try SandboxImage(in: fields)
        self.sharesMemory = try fields.optional("shared_memory") ?? false
        self.usesOverlay = try fields.optional("overlay") ?? false
        self.read = try fields.optional("read") ?? []
        guard self.read.count <= 64, self.read.allSatisfy(Self.mayShow) else {
            throw fields.error("read", "must list up to 64 absolute paths", hint: Self.pathHint)
        }
    }

    /// The field `sandbox` of a tool with this program. Nil if the tool has none.
    package init?(ofTool fields: FieldReader, exec: ActorDefinition.Exec) throws {
        let flag = try? fields.optional("sandbox", as: Bool.self)
        guard try fields.has("sandbox"), flag != false else { return nil }
        try self.init(limits: flag == true ? nil : fields.section("sandbox"))
        guard try !fields.has("inherit") else {
            throw fields.error(
                "inherit", "cannot be combined with a sandbox", hint: "pass each variable in environment, as ${NAME}")
        }
        guard let directory = exec.directory else { return }
        guard Self.mayShow(directory) else {
            throw fields.error("directory", "cannot be shown in a sandbox", hint: Self.pathHint)
        }
        self.read.append(directory)
    }

    private static let pathHint = "name a file or directory other than / and /tmp, and outside /dev, /proc and /state"

    private static func mayShow(_ path: String) -> Bool {
        let names = path.split(separator: "/")
        return path.hasPrefix("/") && !path.utf8.contains(0) && !names.contains { $0 == "." || $0 == ".." }
            && names != ["tmp"] && names.first.map { !["dev", "proc", "state"].contains($0) } == true
    }

    /// No sandbox shows these files and directories, even below a path that it may read.
    package static func hide(_ paths: [String]) { self.nodePaths.withLock { $0 = paths } }

    /// Every `run_code` of this node may read these paths, after those of its own `read`.
    package static func offer(_ paths: [String]) { self.offered.withLock { $0 = paths } }

    /// Checks the path of an environment that a node is to offer.
    package static func environment(_ path: String) throws(InvalidValue) -> String {
        guard Self.mayShow(path) else { throw InvalidValue("it must be an absolute path; " + Self.pathHint) }
        return path
    }

    package var withOffered: Sandbox {
        var sandbox = self
        sandbox.read += Self.offered.withLock { $0 }.filter { !self.read.contains($0) }
        return sandbox
    }

    /// The process that runs a server. It inherits no variable.
    package func supervisor(of job: Job) -> ActorDefinition.Exec {
        SupervisorProgram.exec(serving: self.confining(job))
    }

    /// The job with this sandbox's limits, and with the standard variables.
    func confining(_ job: Job) -> Job {
        var job = job
        job.memory = self.memory
        job.processes = self.processes
        job.sharesMemory = self.sharesMemory
        job.read = self.read
        job.hidden = Self.nodePaths.withLock { $0 } + Secrets.files.sorted()
        let ofImage = job.image?.variables ?? [:]
        let path = ofImage["PATH"].map { [$0] } ?? SupervisorProgram.systemPath
        var standard = [
            // The supervisor fills /fallback.
            "PATH": (self.read.map { $0 + "/bin" } + path + ["/fallback"]).joined(separator: ":"),
            "HOME": "/tmp",
            "LANG": "C.UTF-8", "PYTHONDONTWRITEBYTECODE": "1", "PYTHONUNBUFFERED": "1",
            // Numerical libraries would start a thread for each processor, and threads count as processes.
            "OMP_NUM_THREADS": "1",
            // Java would size its heap by the node's memory, and exceed the limit with garbage alone.
            "JAVA_TOOL_OPTIONS": "-XX:MaxRAM=\(self.memory) -XX:MaxRAMPercentage=40",
        ]
        // An image's variables replace these, except for the three that the sandbox depends on.
        standard = standard.filter { ofImage[$0.key] == nil || ["PATH", "HOME", "JAVA_TOOL_OPTIONS"].contains($0.key) }
        if let options = ofImage["JAVA_TOOL_OPTIONS"] { standard["JAVA_TOOL_OPTIONS"]? += " " + options }
        if job.environment["PYTHONPATH"] == job.directory, let places = ofImage["PYTHONPATH"] {
            job.environment["PYTHONPATH"] = job.directory + ":" + places
        }
        job.environment.merge(standard) { own, _ in own }
        return job
    }
}

extension Sandbox.Job {
    /// The program gets only the variables that its definition names.
    package init(_ exec: ActorDefinition.Exec) {
        self.init(command: exec.command)
        for label in exec.environment where label.key != Inheritance.variable {
            self.environment[label.key] = label.value
        }
        self.directory = exec.directory ?? self.directory
    }
}
