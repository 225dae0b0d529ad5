internal import MeshDocuments
internal import MeshRuns

/// The fields that only `kind: Model` has.
struct ModelOptions: Sendable {
    enum Engine: String, CaseIterable {
        case llamaCpp = "llama.cpp"
        case vllm, ollama, tgi, onnx
    }

    /// Nil if the definition has its own command.
    var engine: Engine?
    /// Replaces the name of the engine's executable.
    var program: String?
    var arguments: [String] = []
    var source: ModelSource?
    var sha256: String?
    var tokenizer: ModelSource?
    var health: String?
    var servesEmbeddings = false
    /// Further names for requests. The engine gets the name that a request has.
    var aliases: [String] = []
    /// Requests that one node sends to one replica at a time.
    var concurrencyMax = 128
    /// Requests that wait on one node.
    var queueMax = 256
    var queueTimeout = Duration.seconds(600)
}

extension ModelOptions {
    init(_ spec: FieldReader, command: [String]) throws {
        self.init()
        self.engine = try spec.choice("engine", among: Engine.allCases.map(\.rawValue)).flatMap(Engine.init)
        guard (self.engine == nil) != command.isEmpty else {
            throw spec.error(
                "engine", command.isEmpty ? "is missing" : "and spec.command exclude each other",
                hint: "name one of \(Engine.allCases.map(\.rawValue).joined(separator: ", ")), or give a command")
        }
        self.source = try self.engine == nil ? spec.optional("source") : spec.required("source")
        if self.engine == nil {
            if self.source == nil, command.contains(where: { $0.contains("{source}") }) {
                throw spec.error("command", "uses {source}, but there is no spec.source")
            }
        } else {
            self.program = try spec.optional("program")
            if let program, program.isEmpty || program.contains("\0") {
                throw spec.error("program", "must be the name or path of a program")
            }
            self.arguments = try spec.has("args") ? spec.arguments("args") : []
            self.servesEmbeddings = try spec.optional("embeddings") ?? false
        }
        if case .hub(let file)? = self.source, file.path.isEmpty, ![.vllm, .tgi, .onnx, nil].contains(self.engine) {
            let hint = "write hf://OWNER/REPO/FILE, where FILE is one of that repository's .gguf files"
            throw spec.error("source", "must name a file for this engine", hint: hint)
        }
        if self.engine == .ollama, self.source?.isSplit == true {
            spec.refuse(
                "source", "is a part of a split GGUF, which Ollama cannot import",
                hint: "use the engine llama.cpp, or join the parts with 'llama-gguf-split --merge'")
        }
        if self.engine == .onnx { self.tokenizer = try spec.optional("tokenizer") ?? self.source?.tokenizer }
        self.aliases = try spec.optional("aliases") ?? []
        guard self.aliases.count <= 64,
            self.aliases.allSatisfy({ $0.isIdentifier(bytesMax: 128, punctuation: "._-:/@") && !$0.hasPrefix("-") })
        else {
            throw spec.error("aliases", "must list up to 64 names", hint: "use up to 128 letters, digits and '._-:/@'")
        }
        self.sha256 = try spec.optional("sha256", as: String.self)?.lowercased()
        if let sha256, !isSHA256(sha256) { throw spec.error("sha256", "must have 64 hexadecimal digits") }
        self.health = try spec.optional("health")
        if let health, !health.hasPrefix("/") || !health.utf8.allSatisfy({ 0x21...0x7E ~= $0 }) {
            throw spec.error("health", "must be a path such as /health")
        }
        if self.engine == .ollama {
            // Ollama works on one request at a time. The others wait in the mesh, where any replica can take them.
            let variables: [String: String] = try spec.optional("env") ?? [:]
            self.queueMax += self.concurrencyMax
            self.concurrencyMax = min(max(1, variables["OLLAMA_NUM_PARALLEL"].flatMap { Int($0) } ?? 1), 4_096)
        }
        if self.engine == .llamaCpp, !self.servesEmbeddings {
            // llama.cpp queues what exceeds its slots, without regard to priority.
            let variables: [String: String] = try spec.optional("env") ?? [:]
            let given = self.values(of: "--parallel", "-np").last ?? variables["LLAMA_ARG_N_PARALLEL"]
            self.queueMax += self.concurrencyMax
            self.concurrencyMax = given.flatMap { Int($0) }.flatMap { 1...4_096 ~= $0 ? $0 : nil } ?? 4
        }
        if self.engine == .onnx, self.source?.isONNXFile == false, try !spec.has("tokenizer") {
            // Such a model generates one answer at a time.
            self.queueMax += self.concurrencyMax
            self.concurrencyMax = 1
        }
        self.concurrencyMax = try spec.integer("max_concurrency", in: 1...4_096) ?? self.concurrencyMax
        let queue = try spec.section("queue")
        self.queueMax = try queue?.integer("max", in: 1...10_000) ?? self.queueMax
        self.queueTimeout = try queue?.duration("timeout", in: .seconds(1) ... .seconds(86_400)) ?? self.queueTimeout
    }

    /// The revision of a repository that the engine downloads itself. Nil for the default.
    var revision: String? {
        guard case .hub(let file)? = self.source, file.path.isEmpty, file.revision != "main" else { return nil }
        return file.revision
    }

    /// vLLM's parser for the model's tool calls. Nil if the definition decides, or the model is not known.
    var toolParser: String? {
        guard self.needsToolParser, let source else { return nil }
        switch source {
        case .path(let path): return ToolParsers.parser(for: path)
        case .hub(let file): return ToolParsers.parser(for: file.repository)
        }
    }

    var needsToolParser: Bool {
        self.engine == .vllm && !self.servesEmbeddings && !self.hasArgument("--tool-call-parser", "--config")
    }

    /// The arguments that follow one of these options, up to the next option.
    func values(of names: String...) -> [String] {
        let words = self.arguments.flatMap { word in
            word.hasPrefix("-") ? word.split(separator: "=", maxSplits: 1).map(String.init) : [word]
        }
        return words.indices.filter { names.contains(words[$0].replacing("_", with: "-")) }.flatMap { index in
            words[(index + 1)...].prefix { !$0.hasPrefix("-") }
        }
    }

    /// Engines also take `--name=VALUE`, and `_` for `-`.
    func hasArgument(_ names: String...) -> Bool {
        self.arguments.contains { names.contains(String($0.prefix { $0 != "=" }.replacing("_", with: "-"))) }
    }
}

func isSHA256(_ text: String) -> Bool { text.utf8.count == 64 && text.allSatisfy(\.isHexDigit) }

/// Where a model's file comes from.
enum ModelSource: Hashable, Sendable {
    /// A file on Hugging Face, or with an empty `path` a whole repository.
    struct HubFile: Hashable, Sendable {
        var repository: String
        var revision: String
        var path: String
    }

    case path(String)
    case hub(HubFile)

    /// The files of a GGUF that is split like `NAME-00001-of-00003.gguf`, the first one first. Otherwise only itself.
    var parts: [ModelSource] {
        guard case .hub(var file) = self, file.path.hasSuffix(".gguf") else { return [self] }
        let words = file.path.dropLast(".gguf".count).split(separator: "-", omittingEmptySubsequences: false)
        let numbers = Array(words.suffix(3))
        guard words.count > 3, numbers[1] == "of", numbers[0].count == 5, numbers[2].count == 5,
            let own = Int(numbers[0]), let count = Int(numbers[2]), own >= 1, own <= count
        else { return [self] }
        let stem = words.dropLast(3).joined(separator: "-")
        return (1...count).map { number in
            file.path = "\(stem)-\(String(100_000 + number).dropFirst())-of-\(numbers[2]).gguf"
            return .hub(file)
        }
    }

    fileprivate var isSplit: Bool {
        guard case .path(let path) = self else { return self.parts.count > 1 }
        return ModelSource.hub(HubFile(repository: "", revision: "", path: path)).isSplit
    }

    fileprivate var isONNXFile: Bool {
        switch self {
        case .path(let path): path.hasSuffix(".onnx") || path.hasSuffix(".ort")
        case .hub(let file): !file.path.isEmpty
        }
    }

    /// `tokenizer.json` beside a local file, or at the top of a repository.
    fileprivate var tokenizer: ModelSource {
        switch self {
        case .path(let path): .path(path[...(path.lastIndex(of: "/") ?? path.startIndex)] + "tokenizer.json")
        case .hub(let file): .hub(HubFile(repository: file.repository, revision: file.revision, path: "tokenizer.json"))
        }
    }
}

extension ModelSource: Decodable {
    init(from decoder: any Decoder) throws {
        let text = try decoder.singleValueContainer().decode(String.self)
        if text.hasPrefix("/"), !text.contains("\0") {
            self = .path(text)
            return
        }
        let parts = text.dropFirst("hf://".count).split(separator: "/", omittingEmptySubsequences: false)
        let name = parts.dropFirst().first?.split(separator: "@", maxSplits: 1, omittingEmptySubsequences: false) ?? []
        // The parts become directories of the cache and segments of a URL.
        let areSafe = (parts.prefix(1) + name + parts.dropFirst(2)).allSatisfy { part in
            !part.isEmpty && !part.hasPrefix(".")
                && part.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "._-+=".contains($0)) }
        }
        if name.count > 1, name[1].contains("%") || name[1] == "refs" && parts.count > 3 {
            let (fault, hint) = (
                "has a revision with a slash", "name that revision's commit: hf://OWNER/REPO@COMMIT/FILE"
            )
            guard areSafe else { throw decoder.error(fault, hint: hint) }
            decoder.refuse(fault, hint: hint)
        }
        guard text.hasPrefix("hf://"), !name.isEmpty, areSafe else {
            throw decoder.error(
                "is neither an absolute path nor a Hugging Face file",
                hint: "write /models/small.gguf, hf://OWNER/REPO/FILE or hf://OWNER/REPO@REVISION/FILE")
        }
        self = .hub(
            HubFile(
                repository: "\(parts[0])/\(name[0])", revision: name.count > 1 ? String(name[1]) : "main",
                path: parts.dropFirst(2).joined(separator: "/")))
    }
}
