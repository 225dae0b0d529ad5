internal import MeshAPI
internal import MeshPlacement

/// Gets GPUs for llama.cpp by its own estimate, and binds it to them and to a context that fits the reservation.
///
/// It binds with variables and not with options, so that old builds ignore them and the definition's `args` win.
struct LlamaBinder: Sendable {
    /// An upper bound for the cache of one token. Common models take between 32 and 384 KiB.
    private static let tokenBytesMax = 512 << 10
    /// CUDA needs several hundred MiB of a card even to list it. On a fuller one, llama.cpp lists 0 MiB or aborts.
    private static let listingBytes = 1 << 30

    let claim: GPUClaim
    let options: ModelOptions
    /// The path of the GGUF file.
    let model: String
    /// The server as it would run with this binding.
    let server: @Sendable (EngineBinding) -> ActorDefinition.Exec

    private var deployment: Deployment { self.claim.replica.deployment }
    private var isEstimated: Bool { self.deployment.gpu?.isEstimated == true }
    /// Without the mesh's own options and variables.
    private var defined: LlamaSettings {
        LlamaSettings(arguments: self.options.arguments, variables: self.deployment.environment)
    }

    func bind() async throws -> EngineBinding {
        guard self.deployment.gpu != nil else { return try await self.withoutReservation() }
        self.claim.replica.progress = "estimating"
        let (trial, unusable) = try await self.trial()
        let tools = self.tools(trial)
        let settings = tools.settings
        // With a written size, each of the requests that divide the context keeps the usual number of tokens.
        var search = ContextSearch(fixed: settings.context, parts: self.isEstimated ? 1 : settings.contextParts) {
            try await tools.estimate(model: self.model, context: $0)
        }
        if self.isEstimated { return try await self.byEstimate(&search, avoiding: unusable) }
        let written = self.claim.writtenBytes
        guard !settings.fitsLayers, !settings.staysOnCPU else {
            return try await self.byMargin(because: nil, avoiding: unusable)
        }
        let need: GPUNeed
        do {
            let sizes = try await search.sizes(downTo: written)
            // The driver's share is only a guess, and must not refuse a definition that was tuned to its card.
            let least = max(written, sizes[sizes.count - 1] - Estimate.driverBytes)
            need = GPUNeed(least: least, wanted: max(written, sizes[0]), between: sizes, unusable: unusable)
        } catch let failure as ReplicaFailure {
            return try await self.byMargin(because: failure.reason, avoiding: unusable)
        }
        var binding = try await self.bound(to: self.claim.acquire(need))
        let reserved = self.claim.replica.entry.bytes
        let chosen = try await search.largest(within: reserved)
        binding.use(chosen, isSet: settings.context != nil)
        if chosen.bytes > written {
            binding.fit.warnings.append(
                "the engine needs \(Human.bytes(chosen.bytes)) for \(chosen.contextText), which is more than "
                    + "spec.gpu.memory" + (reserved > written ? ", so the reservation was raised" : "")
                    + "; raise the size, write 'auto', or put a smaller --ctx-size into spec.args")
        }
        if chosen.bytes < need.wanted, need.wanted > written { binding.warnOfSmallContext(chosen, need.wanted) }
        return binding
    }

    // MARK: Memory

    private func byEstimate(_ search: inout ContextSearch, avoiding unusable: [String]) async throws -> EngineBinding {
        let usual: Estimate
        do { usual = try await search.usual() } catch let failure as ReplicaFailure {
            throw ReplicaFailure("'gpu.memory: auto' needs the engine's estimate, but \(failure.reason)")
        }
        let sizes = try await search.sizes(downTo: 0)
        let need = GPUNeed(least: sizes[sizes.count - 1], wanted: usual.bytes, between: sizes, unusable: unusable)
        var binding = try await self.bound(to: self.claim.acquire(need))
        let reserved = self.claim.replica.entry.bytes
        let chosen = usual.bytes <= reserved ? usual : try await search.largest(within: reserved)
        // Only the guess of `makeRoom` can be too small. The next replica can ask the card before it reserves.
        guard chosen.bytes <= reserved else { throw ReplicaRunner.Stopped() }
        binding.use(chosen, isSet: self.tools(binding).settings.context != nil)
        if chosen != usual { binding.warnOfSmallContext(chosen, usual.bytes) }
        return binding
    }

    /// Lets the engine fit itself. That is less exact, because the margin is one of free memory, which others change.
    private func byMargin(because reason: String?, avoiding unusable: [String]) async throws -> EngineBinding {
        let written = self.claim.writtenBytes
        let need = GPUNeed(least: written, wanted: written, unusable: unusable)
        var binding = try await self.bound(to: self.claim.acquire(need))
        let margins = binding.devices.map { "\(self.claim.margin(on: $0) >> 20)" }
        binding.variables["LLAMA_ARG_FIT_TARGET"] = margins.joined(separator: ",")
        // Memory beyond the reservation may be another replica's, which has not allocated it yet.
        guard let reason, !self.claim.replica.neighbors.exist else { return binding }
        binding.fit.warnings.append("the engine may exceed its reservation, because \(reason)")
        // The margin must not shorten the usual context while the card has room. A floor that does not fit ends the engine.
        let taken = max(written * binding.devices.count, self.tools(binding).size(of: self.model))
        let spare = binding.devices.reduce(0) { $0 + $1.free - Estimate.driverBytes } - taken
        let tokens = ContextSearch.tokensMin + max(0, spare) / Self.tokenBytesMax / 256 * 256
        binding.variables["LLAMA_ARG_FIT_CTX"] = "\(min(tokens, ContextSearch.usualTokens))"
        return binding
    }

    /// Gets devices that are too full for the engine to ask them, by its estimate for the CPU.
    private func makeRoom(on full: [GPUDevice], avoiding unusable: [String]) async throws -> [GPUDevice] {
        let tools = self.tools(EngineBinding(variables: ["CUDA_VISIBLE_DEVICES": "", "LLAMA_ARG_DEVICE": "none"]))
        let (count, written) = (self.deployment.gpu?.count ?? 1, self.claim.writtenBytes)
        var search = ContextSearch(fixed: tools.settings.context) {
            var estimate = try await tools.estimate(model: self.model, context: $0)
            estimate.bytes += estimate.hostBytes / count
            return estimate
        }
        // A model that is larger than the card may keep some of its layers on the CPU.
        let all = (try? await search.sizes(downTo: written)) ?? []
        let sizes = all.filter { size in full.contains { size + Estimate.driverBytes <= $0.total } }
        let least = self.isEstimated ? max(sizes.last ?? 0, Self.listingBytes) : written
        let need = GPUNeed(least: least, wanted: max(least, sizes.first ?? 0), between: sizes, unusable: unusable)
        return try await self.claim.acquire(need)
    }

    // MARK: Devices

    private func withoutReservation() async throws -> EngineBinding {
        // A requirement about a GPU gets that GPU.
        let devices = try await self.claim.acquire()
        guard devices.isEmpty else { return try await self.bound(to: devices) }
        var binding = EngineBinding(variables: GPUDevice.environment(for: []))
        if self.defined.asksForGPU {
            binding.fit.warnings = [Deployment.unreservedLayersWarning]
        } else {
            binding.variables["LLAMA_ARG_DEVICE"] = "none"
            // A projector and a draft model choose their own devices.
            binding.variables[EngineBinding.vulkanVariable] = ""
        }
        return binding
    }

    /// A binding to devices like those that the replica will get, and the names of those that the engine cannot use.
    /// It fails before another model is evicted in vain, unless the engine cannot ask a card until that has happened.
    private func trial() async throws -> (binding: EngineBinding, unusable: [String]) {
        let count = self.deployment.gpu?.count ?? 1
        let candidates = await self.claim.candidates().sorted { $0.free > $1.free }
        let full = candidates.filter { $0.isSelectedByCUDA && $0.backend == "cuda" && $0.free < Self.listingBytes }
        guard candidates.count > count || !full.isEmpty else {
            let binding = try await self.bound(to: candidates)
            return (binding, [])
        }
        var (usable, unusable): ([GPUDevice], [String]) = ([], [])
        for device in candidates where !full.contains(device) {
            do {
                usable += try await self.bound(to: [device]).devices
            } catch let failure as ReplicaFailure {
                unusable.append(device.name)
                guard candidates.count - unusable.count >= count else { throw failure }
            }
        }
        if usable.count < count { usable = try await self.makeRoom(on: full, avoiding: unusable) }
        let binding = try await self.bound(to: Array(usable.prefix(count)))
        return (binding, unusable)
    }

    private func bound(to devices: [GPUDevice]) async throws -> EngineBinding {
        guard !devices.isEmpty else { throw ReplicaFailure("the driver no longer reports a suitable GPU") }
        var binding = EngineBinding(devices: devices)
        if devices.allSatisfy(\.isSelectedByCUDA) { binding.variables = GPUDevice.environment(for: devices) }
        let tools = self.tools(binding)
        let program = tools.server.command[0]
        guard let listed = try await tools.devices() else {
            throw ReplicaFailure(
                "\(program) does not know --list-devices, so it cannot be bound to a GPU; update llama.cpp")
        }
        var match = DeviceMatch(gpus: self.claim.host.gpus, listed: listed)
        if !listed.isEmpty, match.needsAddresses(for: devices) {
            match.addresses = try await tools.addresses(of: listed, model: self.model)
            if match.addresses.isEmpty {
                binding.fit.warnings.append(
                    "equal GPUs are told apart only by their order, because \(LlamaTools.estimatorName) names no PCI "
                        + "addresses; a build of llama.cpp with CUDA is bound exactly")
            }
        }
        guard let found = match.devices(for: devices) else { throw Self.unseen(devices, by: program, listing: listed) }
        let names = found.map(\.name).joined(separator: ",")
        binding.variables["LLAMA_ARG_DEVICE"] = names
        // A projector and a draft model choose their own devices.
        binding.variables["MTMD_BACKEND_DEVICE"] = found[0].name
        if tools.settings.draft != nil, !tools.settings.hasDraftDevices {
            binding.arguments = ["--device-draft", names]
        }
        // By default the layers are divided by free memory, but the reservation is the same on each device.
        if found.count > 1 {
            binding.variables["LLAMA_ARG_TENSOR_SPLIT"] = found.map { _ in "1" }.joined(separator: ",")
        }
        if self.tools(binding).settings.staysOnCPU {
            binding.fit.warnings.append("spec.args or spec.env keep the model on the CPU, although it has a GPU")
        } else if let own = self.defined.devices, Set(own.split(separator: ",")) != Set(names.split(separator: ",")) {
            binding.fit.warnings.append(
                "spec.args or spec.env put the model on \(printable(own)), but its reservation is on \(names); "
                    + "remove that setting, and select a GPU with spec.requires")
        }
        return binding
    }

    private static func unseen(_ devices: [GPUDevice], by program: String, listing: [EngineDevice]) -> ReplicaFailure {
        let wanted = devices.map { device in device.model.map { "\(device.name) (\($0))" } ?? device.name }
        let seen = listing.map { "\($0.name) (\($0.description))" }.joined(separator: ", ")
        return ReplicaFailure(
            printable(
                "\(program) sees no GPU that matches \(wanted.joined(separator: " and ")); it lists: "
                    + (seen.isEmpty ? "only the CPU" : seen)
                    + "; install a build of llama.cpp for that GPU, or remove spec.gpu to use the CPU"))
    }

    private func tools(_ binding: EngineBinding) -> LlamaTools {
        LlamaTools(server: self.server(binding), guardian: self.claim.host.guardian)
    }
}

extension EngineBinding {
    /// - Parameter isSet: the engine's options or variables already have a context.
    fileprivate mutating func use(_ estimate: Estimate, isSet: Bool) {
        self.fit.estimatedBytes = estimate.bytes
        self.fit.context = estimate.context
        // The engine's own fit would change the context again, by the memory that is free at that moment.
        self.variables["LLAMA_ARG_FIT"] = "off"
        if !isSet, let context = estimate.context { self.variables["LLAMA_ARG_CTX_SIZE"] = "\(context)" }
    }

    fileprivate mutating func warnOfSmallContext(_ estimate: Estimate, _ wantedBytes: Int) {
        self.fit.warnings.append(
            "the engine has only \(estimate.contextText), because no GPU had room for the "
                + "\(Human.bytes(wantedBytes)) that the usual context needs; longer prompts are refused")
    }
}

extension Estimate {
    fileprivate var contextText: String {
        self.context.map { "a context of \($0) tokens" } ?? "the model's whole context"
    }
}
