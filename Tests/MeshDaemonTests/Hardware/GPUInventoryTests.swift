import MeshMembership
import MeshServing
import Testing

@testable import MeshDaemon

@Suite("NVML's devices and the lister's")
struct GPUInventoryTests {
    private static let radeon = "AMD Radeon RX 7900 XTX (RADV NAVI31)"

    private func nvml(_ uuids: String...) -> GPUAnswer {
        let memory = GPUReading.Memory(totalBytes: 24 << 30, freeBytes: 24 << 30)
        let devices = uuids.enumerated().map { GPUReading.Device(index: $0, model: "A100", uuid: $1, memory: memory) }
        return GPUAnswer(reading: GPUReading(devices: devices))
    }

    private func listing(_ number: Int, _ lines: String...) -> GPULister.Latest {
        let text = lines.map { "  \($0) (8192 MiB, 8000 MiB free)\n" }.joined()
        return GPULister.Latest(listing: .devices(EngineDevice.all(inListing: text)), number: number)
    }

    private func names(_ answer: GPUAnswer?) -> [String] {
        (answer?.reading?.devices ?? []).map { "\($0.index) \($0.listedName ?? $0.uuid ?? "")" }
    }

    @Test("a card counts once, and NVIDIA's cards are left to NVML even if it hides them or fails")
    func duplicates() {
        var inventory = GPUInventory(bootID: "a")
        let listed = self.listing(
            1, "CUDA0: A100", "ROCm0: AMD Radeon RX 7900 XTX", "Vulkan0: A100", "Vulkan1: " + Self.radeon,
            "Vulkan2: Tesla T4", "Vulkan3: Intel(R) Arc(tm) A770")
        #expect(self.names(inventory.join(self.nvml("GPU-a"), listed)) == ["0 GPU-a", "1 ROCm0", "2 Vulkan3"])
        let failed = inventory.join(GPUAnswer(failure: "it hangs"), self.listing(2, "Vulkan0: NVIDIA L4"))
        #expect(failed == GPUAnswer(failure: "it hangs"))
    }

    @Test("a device keeps its number when others come and go")
    func numbers() {
        var inventory = GPUInventory(bootID: "a")
        _ = inventory.join(self.nvml("GPU-a", "GPU-b"), self.listing(1, "Vulkan0: Arc", "Vulkan1: " + Self.radeon))
        let later = inventory.join(self.nvml("GPU-b", "GPU-c"), self.listing(2, "Vulkan0: " + Self.radeon))
        #expect(self.names(later) == ["1 GPU-b", "4 GPU-c", "3 Vulkan0"])
    }

    @Test("equal cards have different UUIDs, which only the nodes of one machine share")
    func identity() {
        let uuids = ["a", "a", "b"].flatMap { boot -> [String?] in
            var inventory = GPUInventory(bootID: boot)
            let answer = inventory.join(nil, self.listing(1, "Vulkan0: Arc", "Vulkan1: Arc"))
            return (answer?.reading?.devices ?? []).map(\.uuid)
        }
        #expect(uuids.count == 6 && Set(uuids).count == 4 && uuids[0] == uuids[2] && uuids[1] == uuids[3])
    }

    @Test("two successful readings prove a loss, and failed or repeated ones do not")
    func losses() {
        var inventory = GPUInventory(bootID: "a")
        _ = inventory.join(self.nvml("GPU-a"), self.listing(1, "Vulkan0: Arc"))
        _ = inventory.join(self.nvml(), self.listing(2))
        _ = inventory.join(GPUAnswer(failure: "it hangs"), self.listing(2))
        _ = inventory.join(nil, GPULister.Latest(listing: .failure("it hangs"), number: 3))
        #expect(inventory.lost.isEmpty)
        _ = inventory.join(self.nvml(), self.listing(4))
        #expect(inventory.lostNames == ["gpu.0", "gpu.1"])
        _ = inventory.join(self.nvml("GPU-a"), self.listing(4))
        #expect(inventory.lostNames == ["gpu.1"])
    }

    @Test("no particular one of equal cards is lost while another is listed")
    func equalCards() {
        var inventory = GPUInventory(bootID: "a")
        _ = inventory.join(nil, self.listing(1, "Vulkan0: Arc", "Vulkan1: Arc"))
        for number in 2...3 { _ = inventory.join(nil, self.listing(number, "Vulkan0: Arc")) }
        #expect(inventory.lost.isEmpty)
        #expect(inventory.lostNames == ["gpu.1"])
        for number in 4...5 { _ = inventory.join(nil, self.listing(number)) }
        #expect(inventory.lost.count == 2)
    }

    @Test("the list of a lister that crashed counts, but proves no loss")
    func crashes() {
        var inventory = GPUInventory(bootID: "a")
        _ = inventory.join(nil, self.listing(1, "Vulkan0: Arc", "Vulkan1: " + Self.radeon))
        let first = EngineDevice.all(inListing: "  Vulkan0: Arc (8192 MiB, 8000 MiB free)")
        for number in 2...3 {
            let answer = inventory.join(nil, GPULister.Latest(listing: .unconfirmed(first), number: number))
            #expect(self.names(answer) == ["0 Vulkan0"])
        }
        #expect(inventory.lost.isEmpty)
    }

    @Test("a declaration limits placement, and leaves the driver's total and description")
    func declarations() throws {
        var inventory = GPUInventory(bootID: "a")
        let answer = inventory.join(self.nvml("GPU-a"), GPULister.Latest())
        let declared = [Label("gpu.0.memory.total", "12GiB"), Label("gpu.0.model", "Big"), Label("gpu.1.model", "Z9")]
        let devices = try #require(answer?.reading).placeable(declared: declared)
        #expect(devices.map(\.total) == [12 << 30, 0])
        #expect(devices.map(\.driverTotal) == [24 << 30, nil])
        #expect(devices.map(\.model) == ["A100", "Z9"])
        #expect(devices.map(\.backend) == ["cuda", nil])
    }
}
