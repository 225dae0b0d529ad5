internal import MeshAPI

extension EngineFit {
    /// Other programs, such as a desktop, change the free memory by about this much.
    private static let noiseBytes = 64 << 20

    /// Compares what a started engine takes with its reservation, by the free memory that its devices have lost.
    ///
    /// A driver's own figures for each process are of no use in a container, and only NVIDIA's has them.
    mutating func measure(_ replica: LocalReplica, before: [GPUDevice], after: [GPUDevice]) throws(ReplicaFailure) {
        let losses = before.compactMap { old in after.first { $0.name == old.name }.map { old.free - $0.free } }
        guard let loss = losses.max() else { return }
        // These fall back to the CPU in silence. On a card that NVML reports, CUDA alone takes more than the noise.
        let mustAllocate = [.vllm, .tgi, .onnx].contains(replica.deployment.model?.engine)
        let isExact =
            !replica.neighbors.haveFreedMemory
            && before.allSatisfy { $0.pciAddress != nil && $0.isFreeDeclared != true }
        if mustAllocate, isExact, losses.allSatisfy({ abs($0) < Self.noiseBytes }) {
            throw ReplicaFailure(
                "the engine took no memory on \(before[0].name), so it runs on the CPU; install its build for CUDA, "
                    + "or remove spec.gpu")
        }
        let (reserved, others) = (replica.entry.bytes, replica.neighbors.allocatingBytes)
        // Other replicas may have caused a part of the loss.
        let taken = max(loss - others, (self.takenBytes ?? 0) / before.count)
        self.takenBytes = taken > 0 && (others == 0 || taken > reserved) ? taken : nil
        guard self.exceeds(reserved) else { return }
        self.warnings.append(
            "the engine took \(Human.bytes(taken)) at its start, which is more than the \(Human.bytes(reserved)) "
                + "that were reserved for it; raise spec.gpu.memory, or give the engine a smaller context")
    }

    func exceeds(_ reservedBytes: Int) -> Bool { self.takenBytes ?? 0 > reservedBytes + Self.noiseBytes }
}
