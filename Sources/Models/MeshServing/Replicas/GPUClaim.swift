internal import MeshAPI
internal import MeshCapabilities
internal import MeshCore
internal import MeshMembership
internal import MeshPlacement

/// A starting replica's way to its GPUs: first those that it may get, and then those that the planner assigns.
struct GPUClaim: Sendable {
    let replica: LocalReplica
    let host: any ServingHost

    /// `gpu.memory`. It is 0 for `auto`, and without `gpu`.
    var writtenBytes: Int { self.replica.deployment.gpu?.bytes ?? 0 }

    /// The devices of this node that the replica may get.
    func candidates() async -> [GPUDevice] {
        let entry = self.replica.entry
        let all = self.host.gpus
        guard entry.awaitsDevices == true else { return all.filter { entry.devices.contains($0.name) } }
        let member = await self.host.members().first { $0.description.id.description == entry.node }
        let facts = member.map { MemberFacts($0) }
        return all.filter { $0.total >= self.writtenBytes && self.replica.deployment.accepts($0, of: facts) }
    }

    /// Waits for the planner, and returns the devices if the driver agrees that they have the memory.
    func acquire(_ need: GPUNeed? = nil) async throws -> [GPUDevice] {
        try await self.replica.untilAssigned(need ?? GPUNeed(least: self.writtenBytes, wanted: self.writtenBytes))
        let entry = self.replica.entry
        guard !entry.devices.isEmpty else { return [] }
        let deadline = ContinuousClock.now + self.replica.deployment.startTimeout
        while self.replica.neighbors.mustWait, .now < deadline {
            self.replica.progress = "waiting for another replica on its GPU to start"
            try await self.replica.changed.wait(after: self.replica.changed.version)
        }
        await self.host.readGPUs()
        let all = self.host.gpus
        return try entry.devices.map { name in
            guard let device = all.first(where: { $0.name == name }) else {
                throw ReplicaFailure("the driver no longer reports \(name)")
            }
            guard device.free >= entry.bytes else {
                let sizes = SizeText(needed: entry.bytes, available: [device.free])
                throw ReplicaFailure("\(name) has \(sizes.text(device.free)) free, \(sizes.needed) needed")
            }
            return device
        }
    }

    /// The memory that an engine must leave free on `device` to stay within the reservation.
    func margin(on device: GPUDevice) -> Int { max(0, device.free - self.replica.entry.bytes) + Estimate.driverBytes }
}
