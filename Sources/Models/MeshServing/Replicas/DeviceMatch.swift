/// Finds the node's GPUs in an engine's own list of devices, which has no UUIDs.
struct DeviceMatch {
    /// Words that only some drivers put into a description.
    private static let vendors: Set<Substring> = ["nvidia", "amd", "intel"]

    /// All of the node's.
    let gpus: [GPUDevice]
    let listed: [EngineDevice]
    /// PCI addresses by the engine's names, where its log has them.
    var addresses: [String: String] = [:]

    /// The engine's devices for these, or nil if it lacks one.
    func devices(for reserved: [GPUDevice]) -> [EngineDevice]? {
        if let filtered = self.filtered(for: reserved) { return filtered }
        let found = reserved.compactMap(self.device)
        return Set(found.map(\.name)).count == reserved.count ? found : nil
    }

    /// Whether only the PCI address tells one of these from an equal card. Vulkan's order need not be NVML's.
    func needsAddresses(for reserved: [GPUDevice]) -> Bool {
        self.filtered(for: reserved) == nil
            && reserved.contains {
                $0.pciAddress != nil && max(self.equals(of: $0).count, self.twins(of: $0).count) > 1
            }
    }

    /// Reads lines such as `using device Vulkan1 (NVIDIA L4) (0000:02:00.0) - 22168 MiB free`.
    static func addresses(inLog log: String) -> [String: String] {
        var addresses: [String: String] = [:]
        for line in log.split(whereSeparator: \.isNewline) {
            guard let start = line.firstRange(of: "using device ")?.upperBound, let open = line.lastIndex(of: "(")
            else { continue }
            let address = line[open...].dropFirst().prefix { $0 != ")" }
            if address.contains(":") { addresses[String(line[start...].prefix { $0 != " " })] = String(address) }
        }
        return addresses
    }

    /// `CUDA_VISIBLE_DEVICES` has left only the reserved devices in the list. ROCm obeys it too.
    private func filtered(for reserved: [GPUDevice]) -> [EngineDevice]? {
        guard reserved.allSatisfy(\.isSelectedByCUDA) else { return nil }
        let backends = reserved.allSatisfy { $0.backend == nil } ? ["cuda", "rocm"] : ["cuda"]
        let left = self.listed.filter { backends.contains($0.backend) }
        return left.count == reserved.count ? left : nil
    }

    private func device(for gpu: GPUDevice) -> EngineDevice? {
        let equals = self.equals(of: gpu)
        if let address = gpu.pciAddress, equals.contains(where: { self.addresses[$0.name] != nil }) {
            // NVML writes the domain with eight digits, and in upper case.
            return equals.first { self.addresses[$0.name]?.suffix(12).lowercased() == address.suffix(12).lowercased() }
        }
        let twins = self.twins(of: gpu)
        guard let rank = twins.firstIndex(where: { $0.name == gpu.name }), rank < equals.count else { return nil }
        // If the engine sees only some of the equal cards, its order does not say which ones.
        return equals.count >= twins.count ? equals[rank] : nil
    }

    /// The node's GPUs of the same model, in the order of their numbers.
    private func twins(of gpu: GPUDevice) -> [GPUDevice] {
        let isUnnamed = gpu.backend == nil && self.described(like: gpu).isEmpty
        return self.gpus.filter { isUnnamed ? $0.backend == nil : $0.model == gpu.model }
            .sorted { ($0.name.count, $0.name) < ($1.name.count, $1.name) }
    }

    /// The engine's devices of the same model. A build with several back ends lists a card once for each.
    private func equals(of gpu: GPUDevice) -> [EngineDevice] {
        var equals = self.described(like: gpu)
        if equals.isEmpty, gpu.backend == nil {
            // An operator may call a card anything, so it is one of those that no other GPU accounts for.
            let taken = Set(self.gpus.flatMap(self.described).map(\.name))
            equals = self.listed.filter { !taken.contains($0.name) }
        }
        let backend = equals.contains { $0.backend == gpu.backend } ? gpu.backend : equals.first?.backend
        return equals.filter { $0.backend == backend }
    }

    private func described(like gpu: GPUDevice) -> [EngineDevice] {
        // Other back ends than CUDA see the whole card, and not a MIG instance.
        guard let model = gpu.model, !gpu.isInstance else { return [] }
        let exact = self.listed.filter { $0.description == model }
        guard exact.isEmpty else { return exact }
        let words = Self.words(model)
        guard gpu.backend == nil else { return self.listed.filter { Self.words($0.description) == words } }
        return self.listed.filter { !words.isEmpty && Set(words).isSubset(of: Self.words($0.description)) }
    }

    /// `AMD Radeon RX 7900 XTX (RADV NAVI31)` under Vulkan is `Radeon RX 7900 XTX` under ROCm.
    private static func words(_ description: String) -> [Substring] {
        var depth = 0
        let text = description.lowercased().filter { character in
            if character == "(" { depth += 1 }
            defer { if character == ")" { depth -= 1 } }
            return depth == 0
        }
        return text.split { !$0.isLetter && !$0.isNumber }.filter { !self.vendors.contains($0) }
    }
}

extension GPUDevice {
    /// NVML reports it, or an operator has declared it, and `CUDA_VISIBLE_DEVICES` names it in the same way for all.
    var isSelectedByCUDA: Bool { self.listedName == nil }
}
