import Testing

@testable import MeshServing

@Suite struct EngineDeviceTests {
    @Test func aListingHasOnlyDevicesWithMemory() {
        let devices = EngineDevice.all(
            inListing: """
                ggml_vulkan: 0 = llvmpipe (LLVM 23.1.1, 256 bits) | uma: 0
                Available devices:
                  Vulkan0: llvmpipe (LLVM 23.1.1, 256 bits) (24101 MiB, 22527 MiB free)
                  ROCm10: Radeon (gfx1100: xnack-) (8192 MiB, 17592186044415 MiB free)
                  BLAS: MKL (0 MiB, 0 MiB free)
                """)
        #expect(devices.map(\.description) == ["llvmpipe (LLVM 23.1.1, 256 bits)", "Radeon (gfx1100: xnack-)"])
        #expect(devices.map(\.backend) == ["vulkan", "rocm"])
        #expect(devices.map(\.free) == [22527 << 20, 0])
    }

    @Test func aProgramNeverGetsAUUIDThatNoDriverKnows() {
        func visible(_ device: GPUDevice, under inherited: String? = nil) -> String? {
            GPUDevice.environment(for: [device], inherited: inherited)["CUDA_VISIBLE_DEVICES"]
        }
        var device = GPUDevice(name: "gpu.2", uuid: "DEV-1", total: 1, free: 1, backend: "rocm", listedName: "ROCm1")
        #expect(visible(device) == "1")
        #expect(visible(device, under: "3,5") == "5")
        device.backend = "vulkan"
        #expect(visible(device) == "")
        device.isDeclared = true
        #expect(visible(device) == "2")
    }

    @Test func onlyThreeFaultsWithoutASuccessMakeAnEngineSuspect() {
        let faults = EngineFaults()
        let request = EngineFaults.Sample(path: "/v1/embeddings", body: [])
        for status in [500, 500, 200, 503, 501, 400, 500] { faults.record(status: status, of: request) }
        #expect(!faults.isSuspect)
        faults.recordFailure(at: request.path)
        #expect(faults.isSuspect)
    }

    @Test func theBytesOfAnAnswerClearAnEngineUnlessItsAnswersBreakOff() {
        let faults = EngineFaults()
        for _ in 0..<3 { faults.recordFailure(at: "/v1/completions") }
        faults.recordProgress()
        #expect(!faults.isSuspect)
        for _ in 0..<3 {
            faults.recordBrokenAnswer(at: "/v1/completions")
            faults.recordProgress()
        }
        #expect(faults.isSuspect)
    }
}
