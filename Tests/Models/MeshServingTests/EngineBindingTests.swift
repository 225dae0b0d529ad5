import MeshAPI
import MeshCore
import Testing

@testable import MeshServing

@Suite struct EngineBindingTests {
    /// A model of 4,700 MiB, whose context takes 128 MiB for each 1,024 tokens.
    private func search(limit: Int, fixed: Int? = nil) -> ContextSearch {
        ContextSearch(fixed: fixed) { context in
            let printed = "Vulkan0 4700 \((context ?? limit) / 8) 0 \nHost 300 0 65 \n"
            return try #require(Estimate(printed: printed, context: context, otherBytes: 0))
        }
    }

    @Test(
        arguments: [
            (131_072, 1, 4_096), (131_072, 8, 16_384), (131_072, 10, 32_768), (131_072, 16, 65_536), (131_072, 24, nil),
            (40_960, 10, 32_768), (8_192, 6, 4_096), (8_192, 8, nil), (2_048, 1, nil),
        ] as [(Int, Int, Int?)])
    func theLargestContextThatFitsIsChosen(limit: Int, gibibytes: Int, context: Int?) async throws {
        var search = self.search(limit: limit)
        let chosen = try await search.largest(within: gibibytes * gib)
        #expect(chosen.context == context)
        #expect(chosen.bytes == (4_700 + (context ?? limit) / 8 + 512) << 20)
    }

    @Test func aWrittenContextIsKept() async throws {
        var search = self.search(limit: 131_072, fixed: 50_000)
        let chosen = try await search.largest(within: gib)
        #expect(chosen.context == 50_000)
    }

    @Test func theEstimatorGetsOnlyOptionsThatItKnows() {
        let arguments = ["--jinja", "--mmproj", "/p", "--cache_type_k", "q8_0", "-np", "-1", "-cmoe", "-c", "9"]
        let settings = LlamaSettings(arguments: arguments, variables: ["LLAMA_ARG_CTX_SIZE": "7"])
        #expect(settings.sizingArguments == ["--cache-type-k", "q8_0", "-cmoe"])
        #expect(settings.slots == 4 && settings.contextParts == 1)
        #expect(settings.context == 9 && settings.projector == "/p")
    }

    @Test(
        arguments: [
            ("NVIDIA GeForce RTX 3060", "cuda", "Vulkan1"), ("Radeon RX 7900 XTX", "rocm", "Vulkan2"),
            ("Radeon", nil, "Vulkan2"), ("NVIDIA L4", "cuda", nil),
        ] as [(String, String?, String?)])
    func aCardIsFoundByItsDescription(model: String, backend: String?, name: String?) {
        let listing = """
              Vulkan0: NVIDIA GeForce RTX 3060 Ti (8192 MiB, 8000 MiB free)
              Vulkan1: NVIDIA GeForce RTX 3060 (12288 MiB, 12000 MiB free)
              Vulkan2: AMD Radeon RX 7900 XTX (RADV NAVI31) (24560 MiB, 24000 MiB free)
            """
        let gpu = GPUDevice(name: "gpu.0", total: gib, free: gib, model: model, backend: backend)
        let match = DeviceMatch(gpus: [gpu], listed: EngineDevice.all(inListing: listing))
        #expect(match.devices(for: [gpu])?.first?.name == name)
    }

    @Test func equalCardsAreToldApartByTheirAddresses() {
        let gpus = ["0a", "0b"].enumerated().map { index, bus in
            GPUDevice(
                name: "gpu.\(index)", total: gib, free: gib, model: "NVIDIA L4", backend: "cuda",
                pciAddress: "0000:\(bus):00.0")
        }
        let listed = EngineDevice.all(
            inListing: "Vulkan0: NVIDIA L4 (9 MiB, 9 MiB free)\nVulkan1: NVIDIA L4 (9 MiB, 9 MiB free)")
        let log = """
            D using device Vulkan0 (NVIDIA L4) (0000:0b:00.0) - 9 MiB free
            D using device Vulkan1 (NVIDIA L4) (0000:0a:00.0) - 9 MiB free
            """
        let match = DeviceMatch(gpus: gpus, listed: listed, addresses: DeviceMatch.addresses(inLog: log))
        #expect(match.needsAddresses(for: [gpus[0]]))
        #expect(match.devices(for: [gpus[0]])?.first?.name == "Vulkan1")
    }

    /// Measures a vLLM with 8 GiB on a card that loses `loss` GiB, beside a ready neighbor with as much.
    private func measured(
        loss: Int, beside spec: String, change: Ledger.Change? = nil, isFreeDeclared: Bool? = nil
    ) throws -> EngineFit {
        let own = try deployment("own", "engine: vllm, source: /m, gpu: {memory: 8GiB}")
        let other = try deployment("other", spec + ", gpu: {memory: 8GiB}")
        var ledger = Ledger()
        for key in [other.key, own.key] {
            let entry = Ledger.Replica(key: key, revision: "", node: "n", boot: 1, devices: ["gpu.0"], bytes: 8 * gib)
            ledger.apply(.reserve(replica: entry, capacities: [24 * gib]), at: 0)
        }
        ledger.apply(.ready(id: 1), at: 0)
        let replica = LocalReplica(ledger.replicas[1], of: own)
        replica.neighbors.update(for: replica.entry, in: ledger) { $0 == own.key ? own : other }
        if let change { ledger.apply(change, at: 0) }
        replica.neighbors.update(for: replica.entry, in: ledger) { $0 == own.key ? own : other }
        var before = GPUDevice(name: "gpu.0", total: 24 * gib, free: 16 * gib, pciAddress: "0000:0a:00.0")
        before.isFreeDeclared = isFreeDeclared
        var (after, fit) = (before, EngineFit())
        after.free -= loss * gib
        try fit.measure(replica, before: [before], after: [after])
        return fit
    }

    @Test func anEngineIsNotJudgedByWhatOthersDoOnItsCard() throws {
        let preset = "engine: vllm, source: /m"
        #expect(throws: ReplicaFailure.self) { try self.measured(loss: 0, beside: preset) }
        for change in [Ledger.Change.stop(id: 1, reason: "idle"), .release(id: 1, failure: "it crashed")] {
            #expect(try self.measured(loss: 0, beside: preset, change: change).warnings.isEmpty)
        }
        #expect(try self.measured(loss: 0, beside: preset, isFreeDeclared: true).warnings.isEmpty)
        #expect(try self.measured(loss: 16, beside: preset).exceeds(8 * gib))
        #expect(try !self.measured(loss: 16, beside: "command: [lazy, '{port}']").exceeds(8 * gib))
    }

    @Test func ollamaMustHaveLoadedTheModelOnTheGPU() throws {
        var fit = EngineFit()
        try fit.read(ollamaProcesses: ["models": [["size": 100, "size_vram": 60]]], needsGPU: true)
        #expect(fit.warnings.first?.contains("the rest runs on the CPU") == true)
        #expect(throws: ReplicaFailure.self) {
            var fit = EngineFit()
            try fit.read(ollamaProcesses: ["models": [["size": 100, "size_vram": 0]]], needsGPU: true)
        }
    }
}
