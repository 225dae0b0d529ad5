internal import FoundationEssentials
internal import MeshAPI

/// A replica's GPUs, and what ties its program to them and to its reservation.
struct EngineBinding: Sendable {
    static let vulkanVariable = "GGML_VK_VISIBLE_DEVICES"

    var devices: [GPUDevice] = []
    /// They replace the daemon's variables, but not the definition's.
    var variables: [String: String] = [:]
    var arguments: [String] = []
    var fit = EngineFit()

    /// For a program of which the mesh knows only that it obeys the drivers' variables.
    static func plain(_ claim: GPUClaim, need: GPUNeed? = nil) async throws -> EngineBinding {
        let devices = try await claim.acquire(need)
        var variables = GPUDevice.environment(for: devices)
        let numbers = devices.filter { $0.backend == "vulkan" }.compactMap {
            Int($0.listedName?.filter(\.isNumber) ?? "")
        }
        if !numbers.isEmpty {
            // llama.cpp numbered the devices that the daemon's own variable left.
            let left = ProcessInfo.processInfo.environment[Self.vulkanVariable]?.split(separator: ",") ?? []
            variables[Self.vulkanVariable] = numbers.map { $0 < left.count ? String(left[$0]) : "\($0)" }
                .joined(separator: ",")
        }
        return EngineBinding(devices: devices, variables: variables)
    }

    /// vLLM and TGI take the share of a device that `option` names, so one in the definition raises the reservation.
    static func sharing(_ claim: GPUClaim, _ option: String, in options: ModelOptions) async throws -> EngineBinding {
        guard claim.writtenBytes > 0, let text = options.values(of: option).last, let share = Double(text),
            0...1 ~= share
        else { return try await self.plain(claim) }
        let taken = { (device: GPUDevice) in Int(Double(device.driverTotal ?? device.total) * share) }
        let bytes = max(claim.writtenBytes, await claim.candidates().map { min(taken($0), $0.total) }.max() ?? 0)
        var binding = try await self.plain(claim, need: GPUNeed(least: bytes, wanted: bytes))
        if let largest = binding.devices.map(taken).max(), largest > claim.writtenBytes {
            binding.fit.estimatedBytes = largest
            binding.fit.warnings.append(
                "\(option) \(text) takes \(Human.bytes(largest)), which is more than spec.gpu.memory, so "
                    + "\(Human.bytes(claim.replica.entry.bytes)) are reserved; remove the option or raise the size")
        }
        return binding
    }

    /// Ollama uses every back end that it finds, and all memory except a margin.
    static func ollama(_ claim: GPUClaim) async throws -> EngineBinding {
        var binding = try await self.plain(claim)
        let devices = binding.devices
        // A declared device may belong to any back end.
        let backends = Set(devices.map { $0.backend ?? "any" })
        if backends.isSubset(of: ["cuda", "rocm"]) { binding.variables["OLLAMA_VULKAN"] = "0" }
        if backends == ["vulkan"] { binding.variables["OLLAMA_VULKAN"] = "1" }
        if backends.isDisjoint(with: ["rocm", "any"]) { binding.variables["ROCR_VISIBLE_DEVICES"] = "-1" }
        if !devices.isEmpty { binding.variables["OLLAMA_IGPU_ENABLE"] = "1" }
        if claim.writtenBytes > 0, let margin = devices.map(claim.margin).max() {
            // Since 0.30, Ollama lets llama.cpp fit a GGUF model, which only the second variable limits.
            binding.variables["OLLAMA_GPU_OVERHEAD"] = "\(margin)"
            binding.variables["LLAMA_ARG_FIT_TARGET"] = "\(margin >> 20)"
        }
        return binding
    }

    /// Throws if the variables cannot keep the engine on its devices. llama.cpp is bound by its own names instead.
    func check(for deployment: Deployment, among all: [GPUDevice]) throws(ReplicaFailure) {
        let engine = deployment.model?.engine
        guard engine != .llamaCpp, deployment.gpu != nil else { return }
        let backends = ["cuda", "rocm"] + (engine == .ollama || engine == nil ? ["vulkan"] : [])
        for device in self.devices where device.isDeclared != true {
            // No variable hides a SYCL device, and a node's only GPU needs none.
            guard let backend = device.backend, !backends.contains(backend), backend == "vulkan" || all.count > 1
            else { continue }
            throw ReplicaFailure(
                "the engine cannot be bound to \(device.name), which the node knows only through \(backend); give "
                    + "--gpu-lister a build of llama.cpp for \(backends.joined(separator: " or ")), or use that engine")
        }
        for (name, value) in self.variables where name.hasSuffix("_VISIBLE_DEVICES") {
            guard let own = deployment.environment[name], own != value else { continue }
            throw ReplicaFailure(
                "spec.env sets \(name), so the engine cannot be bound to its GPU; remove that variable, and select a "
                    + "GPU with spec.requires")
        }
    }
}

extension EngineFit {
    /// Takes over the context of one request from llama.cpp's `/props`.
    mutating func read(llamaProperties properties: JSONValue) {
        self.context = properties["default_generation_settings"]?["n_ctx"]?.integer ?? self.context
    }

    /// Reads Ollama's `/api/ps`, and throws if a model with a reservation has been loaded on the CPU.
    mutating func read(ollamaProcesses processes: JSONValue, needsGPU: Bool) throws(ReplicaFailure) {
        guard let model = processes["models"]?.array?.first, let size = model["size"]?.integer else {
            guard needsGPU else { return }
            throw ReplicaFailure("Ollama does not say where it has loaded the model; check its output in the log")
        }
        self.context = model["context_length"]?.integer
        guard needsGPU else { return }
        let onGPU = model["size_vram"]?.integer ?? 0
        guard onGPU > 0 else {
            throw ReplicaFailure(
                "Ollama loaded the model on the CPU, because it sees no GPU or spec.gpu.memory is too small; "
                    + "the model takes \(Human.bytes(size))")
        }
        self.estimatedBytes = size
        self.takenBytes = onGPU
        if onGPU < size {
            self.warnings.append(
                "only \(Human.bytes(onGPU)) of \(Human.bytes(size)) are on the GPU, and the rest runs on the CPU; "
                    + "raise spec.gpu.memory or lower OLLAMA_CONTEXT_LENGTH")
        }
    }
}
