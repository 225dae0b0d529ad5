// The names are those of the JSON, which is snake_case and stable.
// swift-format-ignore-file: AlwaysUseLowerCamelCase

/// A member's hardware as it last told: its capabilities as numbers. What it did not tell is nil.
public struct HardwareView: Codable, Hashable, Sendable {
    public struct GPU: Codable, Hashable, Sendable {
        public var index: Int
        public var model: String?
        public var uuid: String?
        public var memory_total_bytes: Int?
        public var memory_free_bytes: Int?
        public var utilization_percent: Int?
        public var temperature_celsius: Int?
        /// Instances, if the GPU is split; nil if it is not.
        public var mig: [Instance]?

        public init(index: Int) { self.index = index }
    }

    /// A part of a GPU (Multi-Instance GPU).
    public struct Instance: Codable, Hashable, Sendable {
        public var index: Int
        /// Such as `1g.18gb`.
        public var profile: String?
        public var memory_total_bytes: Int?
        public var memory_free_bytes: Int?

        public init(index: Int) { self.index = index }
    }

    public var cpu_cores: Double?
    public var cpu_arch: String?
    public var memory_total_bytes: Int?
    public var memory_available_bytes: Int?
    public var disk_total_bytes: Int?
    public var disk_free_bytes: Int?
    public var gpu_driver: String?
    public var gpu_cuda: String?
    public var gpus: [GPU] = []

    public init() {}
}

/// What one member can do.
public struct CapabilitiesView: Codable, Sendable {
    public var id: String
    public var name: String
    /// `alive`, `suspect`, `dead` or `left`.
    public var state: String
    public var capabilities: [String: String]
    public var hardware: HardwareView?

    public init(
        id: String, name: String, state: String, capabilities: [String: String], hardware: HardwareView?
    ) {
        self.id = id
        self.name = name
        self.state = state
        self.capabilities = capabilities
        self.hardware = hardware
    }
}
