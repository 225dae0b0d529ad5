internal import MeshAPI
internal import MeshCapabilities
internal import MeshDocuments
internal import MeshPlacement

/// A program of which the mesh keeps replicas running: a definition of `kind: Model` or `kind: Worker`.
struct Deployment: Sendable {
    enum Kind: String, CaseIterable {
        case model = "Model"
        case worker = "Worker"

        /// Each kind has its own set of names in the table of definitions.
        func key(of name: String) -> String { self.rawValue.lowercased() + "/" + name }
    }

    struct GPURequest: Hashable, Sendable {
        /// On each device.
        var bytes: Int
        var count = 1
        /// `memory: auto`. The engine's estimate sets the reservation, and `bytes` is 0.
        var isEstimated = false
    }

    struct Scaling: Hashable, Sendable {
        var min = 1
        var max = 1
        /// Requests or runs for each replica.
        var targetDepth = 8
        /// How long a replica stays after it was last needed.
        var cooldown = Duration.seconds(300)
    }

    var kind: Kind
    var name: String
    /// Changes when the replicas must be replaced.
    var revision = ""
    /// A worker's definition as JSON, if an `EarlierRevision` can hold it.
    var json: String?
    var placement = ActorPlacement()
    var gpu: GPURequest?
    var scaling = Scaling()
    /// Empty if a preset makes the command.
    var command: [String] = []
    var environment: [String: String] = [:]
    var directory: String?
    var startTimeout = Duration.seconds(600)
    /// How long a replica may take to finish its work when it is stopped.
    var stopTimeout = Duration.seconds(300)
    /// Nil for a worker.
    var model: ModelOptions?

    var key: String { self.kind.key(of: self.name) }

    static let unreservedLayersWarning =
        "spec.args or spec.env put layers on a GPU, but the model reserves none, so it may take the memory of "
        + "other models; add 'gpu: {memory: auto}'"

    /// What `apply` says about a model that will start, but not do all that it should.
    var warnings: [String] {
        guard let model else { return [] }
        if model.needsToolParser, model.toolParser == nil {
            return [
                "vLLM will refuse requests with tools, because the model's format for them is not known; "
                    + "add [--tool-call-parser, NAME] to spec.args"
            ]
        }
        // A requirement may give the model a GPU, which only its replica knows.
        if model.engine == .llamaCpp, self.gpu == nil, self.placement.requires == nil,
            LlamaSettings(arguments: model.arguments, variables: self.environment).asksForGPU
        {
            return [Self.unreservedLayersWarning]
        }
        guard let revision = model.revision, model.engine == nil,
            !self.command.contains(where: { $0.contains("{revision}") || $0.contains(revision) })
        else { return [] }
        return ["the engine does not get the revision '\(revision)'; put {revision} into spec.command"]
    }
}

extension Deployment: Decodable {
    private static let replicasMax = 256
    private static let timeouts = Duration.seconds(1)...Duration.seconds(86_400)

    init(from decoder: any Decoder) throws {
        let top = try FieldReader(decoder)
        _ = try top.requiredChoice("apiVersion", among: ["meshnode/v1"])
        let kind = Kind(rawValue: try top.requiredChoice("kind", among: Kind.allCases.map(\.rawValue))) ?? .model
        let metadata = try top.requiredSection("metadata")
        self.init(kind: kind, name: try metadata.required("name"))
        guard ActorDefinition.isDottedName(self.name) else {
            throw metadata.error(
                "name", "is not a valid name",
                hint: "use up to 63 letters, digits, '_', '.' and '-', beginning with a letter or digit")
        }
        for key in ["namespace", "version", "description"] { _ = try metadata.optional(key, as: String.self) }
        _ = try metadata.optional("labels", as: [String: String].self)

        let spec = try top.requiredSection("spec")
        if try kind == .worker || spec.has("command") {
            self.command = try spec.arguments("command")
            guard self.command.first?.isEmpty == false else {
                throw spec.error("command", "must list a program and its arguments")
            }
        }
        if kind == .model { self.model = try ModelOptions(spec, command: self.command) }
        self.environment = try spec.optional("env") ?? [:]
        for (key, value) in self.environment where key.isEmpty || key.contains("=") || (key + value).contains("\0") {
            throw spec.error("env", "has the invalid variable '\(printable(String(key.prefix(64))))'")
        }
        if let inheritance = try spec.inheritance() { self.environment[Inheritance.variable] = inheritance.text }
        self.directory = try spec.optional("directory")
        if let directory, !directory.hasPrefix("/") || directory.contains("\0") {
            throw spec.error("directory", "must be an absolute path")
        }
        self.gpu = try spec.section("gpu").map { [engine = self.model?.engine] in try Self.gpu($0, for: engine) }
        if self.gpu != nil, self.environment["CUDA_VISIBLE_DEVICES"] != nil {
            throw spec.error(
                "env", "sets CUDA_VISIBLE_DEVICES, but the mesh chooses the GPU",
                hint: #"remove it; 'requires: gpu.uuid == "..."' selects a device"#)
        }
        self.scaling = try spec.section("replicas").map(Self.scaling) ?? Scaling()
        self.startTimeout = try spec.duration("start_timeout", in: Self.timeouts) ?? self.startTimeout
        self.stopTimeout = try spec.duration("stop_timeout", in: Self.timeouts) ?? self.stopTimeout
        // These are read into the placement, which is stored beside the spec.
        for key in ["requires", "prefers"] { _ = try spec.has(key) }
    }

    private static func gpu(_ fields: FieldReader, for engine: ModelOptions.Engine?) throws -> GPURequest {
        let memory: String = try fields.required("memory")
        let count = try fields.integer("count", in: 1...16) ?? 1
        let hint = "write the memory on each GPU, such as 512MiB or 8GiB"
        if memory == "auto" {
            guard engine == .llamaCpp else {
                throw fields.error("memory", "can be 'auto' only with the engine llama.cpp", hint: hint)
            }
            return GPURequest(bytes: 0, count: count, isEstimated: true)
        }
        guard let size = try? ByteCountText(parsing: memory), size.bytes > 0 else {
            throw fields.error("memory", "must be a size", hint: hint + (engine == .llamaCpp ? ", or 'auto'" : ""))
        }
        if memory.last?.isNumber == true, size.bytes < 1 << 20 {
            fields.refuse("memory", "has no unit, so it reserves \(size.bytes) bytes", hint: hint)
        }
        return GPURequest(bytes: size.bytes, count: count)
    }

    private static func scaling(_ fields: FieldReader) throws -> Scaling {
        var scaling = Scaling()
        scaling.min = try fields.integer("min", in: 0...self.replicasMax) ?? scaling.min
        let least = max(1, scaling.min)
        scaling.max = try fields.integer("max", in: least...self.replicasMax) ?? least
        scaling.targetDepth = try fields.integer("target_depth", in: 1...100_000) ?? scaling.targetDepth
        scaling.cooldown = try fields.duration("cooldown", in: self.timeouts) ?? scaling.cooldown
        return scaling
    }
}

extension FieldReader {
    func arguments(_ key: String) throws -> [String] {
        let words: [String] = try self.required(key)
        guard words.count <= 256, !words.contains(where: { $0.contains("\0") }) else {
            throw self.error(key, "must list at most 256 items, without NUL characters")
        }
        return words
    }
}

extension Duration {
    var milliseconds: UInt64 { UInt64(Swift.max(0, self / .milliseconds(1))) }
}
