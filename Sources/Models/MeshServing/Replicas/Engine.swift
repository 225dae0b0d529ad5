internal import MeshAPI

/// How to start a model's engine on this node.
struct Engine {
    /// What happens between a healthy process and the first request.
    enum Preparation {
        /// Runs the engine's program again, with these arguments.
        case run([String])
        case post(path: String, body: JSONValue)
    }

    /// What a replica was given.
    struct Resources {
        var port: Int
        /// A second free port, for engines that run several processes.
        var sparePort: Int
        var source = ""
        var tokenizer = ""
        /// The pinned commit of a repository that the engine downloads itself.
        var commit: String?
        var devices: [GPUDevice] = []
        /// Where engines may keep files.
        var directory: String
    }

    var command: [String]
    var environment: [String: String] = [:]
    /// Variables that the definition and the daemon's environment may replace.
    var defaults: [String: String] = [:]
    var health = "/health"
    /// Contents by path, written before the start.
    var files: [String: [UInt8]] = [:]
    var preparations: [Preparation] = []
}

extension Engine {
    init(_ deployment: Deployment, _ options: ModelOptions, _ given: Resources) {
        let name = deployment.name
        let port = "\(given.port)"
        let count = "\(max(1, given.devices.count))"
        // vLLM and TGI take most of a device unless they are told their share of it.
        func share(_ bytes: (_ reserved: Int, _ used: Int) -> Int) -> Double? {
            guard let gpu = deployment.gpu else { return nil }
            let thousandths = given.devices.map { device in
                let total = device.driverTotal ?? device.total
                return bytes(gpu.bytes, max(0, total - device.free)) / max(1, total / 1000)
            }
            return thousandths.min().map { Double(max(1, $0)) / 1000 }
        }
        let revision = given.commit ?? options.revision
        switch options.engine {
        case nil:
            self.init(
                command: deployment.command.map {
                    $0.replacing("{port}", with: port).replacing("{name}", with: name)
                        .replacing("{source}", with: given.source)
                        .replacing("{revision}", with: revision ?? "main")
                })
        case .llamaCpp:
            self.init(command: [
                "llama-server", "--model", given.source, "--alias", name, "--host", "127.0.0.1", "--port", port,
                options.servesEmbeddings ? "--embeddings" : "--jinja",
            ])
            if !given.devices.isEmpty { self.command += ["--n-gpu-layers", "999"] }
            // A passage must fit one physical batch, which has 512 tokens by default.
            if options.servesEmbeddings, !options.hasArgument("--ubatch-size", "-ub", "--batch-size", "-b"),
                deployment.environment["LLAMA_ARG_UBATCH"] == nil
            {
                self.command += ["--batch-size", "8192", "--ubatch-size", "8192"]
            }
        case .vllm:
            // vLLM knows its adapters by name. Any other alias is a name of the model itself.
            let adapters = options.values(of: "--lora-modules").map {
                (try? JSON.decode(JSONValue.self, from: $0.utf8))?["name"]?.string ?? String($0.prefix { $0 != "=" })
            }
            self.init(
                command: ["vllm", "serve", given.source, "--served-model-name", name]
                    + options.aliases.filter { !adapters.contains($0) }
                    + ["--host", "127.0.0.1", "--port", port, "--tensor-parallel-size", count])
            if let share = share({ reserved, _ in reserved }) {
                // Otherwise vLLM does not start unless the model's whole context fits the share.
                if !options.servesEmbeddings, !options.hasArgument("--max-model-len", "--config") {
                    self.command += ["--max-model-len", "auto"]
                }
                self.command += ["--gpu-memory-utilization", "\(share)"]
            }
            if let parser = options.toolParser { self.command += ["--tool-call-parser", parser] }
            if options.toolParser != nil || options.hasArgument("--tool-call-parser"),
                !options.hasArgument("--enable-auto-tool-choice", "--no-enable-auto-tool-choice")
            {
                self.command.append("--enable-auto-tool-choice")
            }
        case .tgi:
            self.init(command: [
                "text-generation-launcher", "--model-id", given.source, "--hostname", "127.0.0.1", "--port", port,
                "--num-shard", count, "--master-port", "\(given.sparePort)", "--shard-uds-path",
                "\(given.directory)/tgi-\(port)",
            ])
            // TGI fills a card until all programs together use its fraction times TGI_WIGGLE_ROOM. The latter must be
            // below 1, and by default leaves a tenth for the buffers of requests.
            if let share = share({ reserved, used in used * 10 / 9 + reserved }) {
                if !options.hasArgument("--cuda-memory-fraction") {
                    self.command += ["--cuda-memory-fraction", "\(min(share, 1))"]
                }
                self.defaults["TGI_WIGGLE_ROOM"] = "\(min(max(share, 1) * 0.9, 0.999))"
            }
        case .onnx where given.tokenizer.isEmpty:
            let script = given.directory + "/onnx_chat_server.py"
            self.init(
                command: ["python3", script, port, name, given.source],
                files: [
                    script: PackageResources.onnx_chat_server_py,
                    given.directory + "/onnx_server.py": PackageResources.onnx_server_py,
                ])
        case .onnx:
            let script = given.directory + "/onnx_server.py"
            self.init(
                command: ["python3", script, port, name, given.source, given.tokenizer],
                files: [script: PackageResources.onnx_server_py])
        case .ollama:
            self = Self.ollama(name, embeds: options.servesEmbeddings, given)
            // Ollama chooses its context by the memory that it may use: 4,096 tokens below 23 GiB, and more than this
            // only from 47 GiB.
            if given.devices.reduce(0, { $0 + (deployment.gpu?.bytes ?? $1.total) }) < 47 << 30 {
                self.defaults["OLLAMA_CONTEXT_LENGTH"] = "32768"
            }
            self.preparations += options.aliases.map { .run(["cp", name, $0]) }
        }
        if let revision, options.engine != nil, !options.hasArgument("--revision") {
            self.command += ["--revision", revision]
        }
        // PyTorch looks up the user's name, and crashes if a container's user id has none.
        self.defaults["USER"] = "meshnode"
        self.command[0] = options.program ?? self.command[0]
        self.command += options.arguments
        self.health = options.health ?? self.health
    }

    /// A private Ollama that imports one model and keeps it loaded.
    private static func ollama(_ name: String, embeds: Bool, _ given: Resources) -> Engine {
        let home = "\(given.directory)/ollama/\(name)"
        var engine = Engine(command: ["ollama", "serve"], health: "/api/version")
        engine.environment = [
            "HOME": home, "OLLAMA_MODELS": home + "/models", "OLLAMA_HOST": "127.0.0.1:\(given.port)",
            "OLLAMA_KEEP_ALIVE": "-1", "OLLAMA_NO_CLOUD": "1",
            // Another replica on this node may be importing into the same directory.
            "OLLAMA_NOPRUNE": "1",
        ]
        var modelfile = given.source
        if !modelfile.lowercased().hasSuffix("modelfile") {
            modelfile = home + "/Modelfile"
            engine.files[modelfile] = Array("FROM \"\(given.source)\"\n".utf8)
        }
        engine.preparations = [
            .run(["create", name, "--file", modelfile]),
            .post(path: embeds ? "/api/embed" : "/api/generate", body: ["model": .string(name)]),
        ]
        return engine
    }
}
