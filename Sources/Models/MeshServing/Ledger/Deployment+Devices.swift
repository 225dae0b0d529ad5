internal import MeshAPI
internal import MeshCapabilities

// The planner and a starting replica must agree on the devices that the replica may get.
extension Deployment {
    /// Most programs expect CUDA. They get a GPU of another vendor only if `requires` names it or an operator declared it.
    func acceptsVendor(of device: GPUDevice) -> Bool {
        self.model?.engine == .llamaCpp || self.model?.engine == .ollama || device.isCUDAOrDeclared
            || self.placement.requires?.names(device) == true
    }

    /// Many integrated GPUs are slower than the CPU, so one beside a discrete GPU is used only if `requires` names it.
    func passesOver(_ device: GPUDevice) -> Bool {
        device.isSecondary == true && self.placement.requires?.names(device) != true
    }

    /// Whether a replica may get the device if it is large enough.
    func accepts(_ device: GPUDevice, of member: MemberFacts?) -> Bool {
        // CUDA cannot spread one process over several MIG instances.
        guard self.acceptsVendor(of: device), (self.gpu?.count ?? 1) == 1 || !device.isInstance else { return false }
        guard !self.passesOver(device) else { return false }
        guard let member, let requirement = self.placement.requires else { return true }
        return requirement.evaluate(member.only(device)).qualifies
    }
}

extension Requirement {
    /// Whether it asks for the device's model or UUID.
    fileprivate func names(_ device: GPUDevice) -> Bool {
        let identity = ["model": device.model, "uuid": device.uuid].compactMapValues { $0 }
        switch self {
        case .comparison(.device(let key), .equal, let value): return identity[key].map(Value.text) == value
        case .isOneOf(.device(let key), let values): return identity[key].map { values.contains(.text($0)) } ?? false
        case .all(let parts), .any(let parts): return parts.contains { $0.names(device) }
        default: return false
        }
    }
}
