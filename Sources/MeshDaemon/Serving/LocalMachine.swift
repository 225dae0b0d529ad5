internal import MeshAPI
internal import MeshCapabilities
internal import MeshCore
internal import MeshMembership
internal import MeshPlacement
internal import MeshServing
internal import MeshTransport
internal import MeshWorkers

/// This node's machine, as the programs that use its GPUs need it.
struct LocalMachine: ServingHost {
    let dataDirectory: String
    let boot: UInt64
    let guardian: OrphanGuard
    let network: MeshNetwork
    let probe: HardwareProbe
    /// The operator's capabilities, which override what is read.
    let declared: [Label]

    var diskRoom: Int? { DiskRoom(of: self.dataDirectory)?.forCaches }

    var gpus: [GPUDevice] {
        let answer =
            if case .reading(let latest) = self.probe.latest(at: .now()) { latest.gpus } else { GPUAnswer?.none }
        // A declared limit must not bring a lost card back.
        let lost = self.probe.inventory.lostNames
        return (answer?.reading ?? GPUReading()).placeable(declared: self.declared).filter { !lost.contains($0.name) }
    }

    var lostGPUs: Set<String> { self.probe.inventory.lost }

    func readGPUs() async { await self.probe.readAgain() }

    func members() async -> [Member] { await self.network.members() }
}

extension GPUReading {
    /// The devices that work can be given to. The operator's capabilities override what placement sees of them.
    func placeable(declared: [Label]) -> [GPUDevice] {
        let read = (self.facts + self.instanceUUIDs).map(\.label)
        let totals = Dictionary(GPUDevice.all(in: read).map { ($0.name, $0.total) }) { first, _ in first }
        return GPUDevice.all(in: declared + read).map { device in
            var device = device
            let card = self.devices.first { (device.name + ".").hasPrefix("gpu.\($0.index).") }
            let keys = [device.name + ".model", device.name + ".memory.total"]
            device.isDeclared = declared.contains { keys.contains($0.key) } ? true : nil
            device.isFreeDeclared = declared.contains { $0.key == device.name + ".memory.free" } ? true : nil
            device.driverTotal = totals[device.name].flatMap { $0 > 0 ? $0 : nil }
            device.model = card?.model ?? device.model
            device.pciAddress = card?.pciAddress
            device.listedName = card?.listedName
            if card?.isIntegrated == true, self.devices.contains(where: { $0.isIntegrated != true }) {
                device.isSecondary = true
            }
            return device
        }
    }
}

/// Shows an actor's program only the GPU that meets its requirement.
struct GPUHandlers: ActorHandlers {
    private let handlers: any ActorHandlers
    private let machine: LocalMachine

    init(_ handlers: any ActorHandlers, on machine: LocalMachine) {
        self.handlers = handlers
        self.machine = machine
    }

    func withHandler(
        for path: ActorPath, definition: ActorDefinition, _ turns: (any ActorHandler) async -> Void
    ) async throws(HandlerStartError) {
        var definition = definition
        if case .exec(var exec) = definition.handler, let requirement = definition.placement.requires,
            !exec.environment.contains(where: { $0.key == "CUDA_VISIBLE_DEVICES" }),
            let device = await self.device(meeting: requirement)
        {
            exec.environment += GPUDevice.environment(for: [device]).map { Label($0, $1) }
            definition.handler = .exec(exec)
        }
        try await self.handlers.withHandler(for: path, definition: definition, turns)
    }

    /// Judged by what this node advertises, as the leader has judged it.
    private func device(meeting requirement: Requirement) async -> GPUDevice? {
        let gpus = self.machine.gpus
        let local = self.machine.network.localID
        guard !gpus.isEmpty, let member = await self.machine.members().first(where: { $0.description.id == local })
        else { return nil }
        let name = requirement.evaluate(MemberFacts(member)).device?.description
        return gpus.first { $0.name == name }
    }
}
