internal import FoundationEssentials
internal import MeshDocuments
public import MeshMembership

/// A GPU, or a MIG instance of one, as its driver reports it.
public struct GPUDevice: Codable, Hashable, Sendable {
    /// Begins the UUID that a node makes for a device which only llama.cpp lists. No driver knows such a UUID.
    public static let listedPrefix = "DEV-"

    /// Such as `gpu.0` or `gpu.1.mig.2`.
    public var name: String
    public var uuid: String?
    /// What placement may use, which an operator may have declared.
    public var total: Int
    public var free: Int
    /// The driver's description, or else the declared one. An instance has that of its GPU.
    public var model: String?
    /// Such as `cuda` or `vulkan`. Nil for a device that is only declared.
    public var backend: String?
    /// Such as `0000:01:00.0`, in lower case. Only NVML reports it.
    public var pciAddress: String?
    /// Nil for a device that is only declared.
    public var driverTotal: Int?
    /// Its name in the list of the node's `llama-server`, such as `Vulkan1`. Nil unless it was found there.
    public var listedName: String?
    /// The operator has declared its model or its memory.
    public var isDeclared: Bool?
    /// The operator has declared `free`, which therefore never changes.
    public var isFreeDeclared: Bool?
    /// It is an integrated GPU, and its node also has a discrete one.
    public var isSecondary: Bool?

    var isInstance: Bool { self.name.contains(".mig.") }

    /// Programs that expect CUDA may get it without asking for it.
    var isCUDAOrDeclared: Bool { self.backend == nil || self.backend == "cuda" || self.isDeclared == true }

    /// The devices that work can be given to. A split GPU is represented by its instances.
    public static func all(in capabilities: [Label]) -> [GPUDevice] {
        let values = Dictionary(capabilities.map { ($0.key, $0.value) }) { first, _ in first }
        func bytes(_ key: String) -> Int? { values[key].flatMap { try? ByteCountText(parsing: $0).bytes } }
        return Set(values.keys.compactMap(self.name)).filter { values[$0 + ".mig"] != "on" }.sorted().map { name in
            let total = bytes(name + ".memory.total") ?? 0
            let card = name.split(separator: ".").prefix(2).joined(separator: ".")
            return GPUDevice(
                name: name, uuid: values[name + ".uuid"], total: total, free: bytes(name + ".memory.free") ?? total,
                model: values[card + ".model"], backend: values[card + ".backend"])
        }
    }

    /// The variables that show a CUDA or ROCm program these devices and no others.
    public static func environment(for devices: [GPUDevice]) -> [String: String] {
        let own = ProcessInfo.processInfo.environment
        let isROCm = devices.contains { $0.backend == "rocm" }
        let inherited = (isROCm ? own["HIP_VISIBLE_DEVICES"] : nil) ?? own["CUDA_VISIBLE_DEVICES"]
        var variables = self.environment(for: devices, inherited: inherited)
        // ROCm prefers its own variable, which a program may inherit from the daemon.
        if isROCm { variables["HIP_VISIBLE_DEVICES"] = variables["CUDA_VISIBLE_DEVICES"] }
        return variables
    }

    /// - Parameter inherited: the daemon's own `CUDA_VISIBLE_DEVICES`, under which llama.cpp numbered its devices.
    static func environment(for devices: [GPUDevice], inherited: String?) -> [String: String] {
        if devices.allSatisfy({ $0.listedName != nil && $0.isDeclared != true }) {
            let entries = inherited?.split(separator: ",").map(String.init) ?? []
            // ROCm reads CUDA's variable too. No such variable numbers Vulkan's devices as llama.cpp does.
            let numbers = devices.filter { $0.backend == "cuda" || $0.backend == "rocm" }
                .compactMap { Int($0.listedName?.filter(\.isNumber) ?? "") }
            let visible = numbers.map { entries.indices.contains($0) ? entries[$0] : "\($0)" }
            return ["CUDA_VISIBLE_DEVICES": visible.joined(separator: ",")]
        }
        // CUDA takes a UUID only with one of these prefixes, which that of a Jetson lacks.
        let uuids = devices.compactMap(\.uuid).filter { $0.hasPrefix("GPU-") || $0.hasPrefix("MIG-") }
        guard uuids.count < devices.count else { return ["CUDA_VISIBLE_DEVICES": uuids.joined(separator: ",")] }
        // A device that an operator declared may have no UUID. CUDA counts as the driver does only in bus order.
        let indexes = devices.map { $0.name.split(separator: ".")[1] }
        return ["CUDA_VISIBLE_DEVICES": indexes.joined(separator: ","), "CUDA_DEVICE_ORDER": "PCI_BUS_ID"]
    }

    /// The device that a capability such as `gpu.0.memory.free` describes.
    static func name(inKey key: String) -> String? {
        let parts = key.split(separator: ".")
        guard parts.count > 2, parts[0] == "gpu", Int(parts[1]) != nil else { return nil }
        return parts.prefix(parts.count > 4 && parts[2] == "mig" ? 4 : 2).joined(separator: ".")
    }
}
