/// What the driver said of the GPUs of this machine at one moment. Travels as JSON from the process that asks the
/// driver to the daemon.
struct GPUReading: Hashable, Codable, Sendable {
    /// More than any machine has; a driver that counts more is not believed.
    static let devicesMax = 16
    /// NVIDIA splits a GPU into at most seven instances.
    static let instancesMax = 8

    struct Device: Hashable, Codable, Sendable {
        /// The driver's number. CUDA may count in another order.
        var index: Int
        var model: String?
        var uuid: String?
        var memory: Memory?
        /// It has no memory of its own, and `memory` is the host's.
        var isUnified = false
        /// Percent of the time in which a kernel ran; nil where the driver does not say, as with MIG.
        var utilization: Int?
        var celsius: Int?
        /// nil: the GPU cannot be split.
        var isSplit: Bool?
        var instances: [Instance] = []
        /// Such as `cuda` or `vulkan`.
        var backend: String?
        var pciAddress: String?
        /// Such as `Vulkan1`, for a device that only the lister knows.
        var listedName: String?
        /// Known only for a listed device.
        var isIntegrated: Bool?
    }

    /// A part of a GPU with memory and processors of its own (Multi-Instance GPU).
    struct Instance: Hashable, Codable, Sendable {
        var index: Int
        /// Such as `1g.18gb`.
        var profile: String
        var uuid: String?
        var memory: Memory?
    }

    struct Memory: Hashable, Codable, Sendable {
        var totalBytes: UInt64
        var freeBytes: UInt64
    }

    var driver: String?
    var cuda: String?
    var devices: [Device] = []
    /// What could not be read, such as `gpu.0`, and why.
    var failures: [String: String] = [:]

    /// Leaves out what programs cannot use under this value of `CUDA_VISIBLE_DEVICES`: numbers or starts of UUIDs.
    func visible(under variable: String?) -> GPUReading {
        guard let entries = variable?.split(separator: ",").map({ $0.filter { $0 != " " } }) else { return self }
        func isListed(_ uuid: String?) -> Bool { entries.contains { $0.count > 4 && uuid?.hasPrefix($0) == true } }
        var reading = self
        reading.devices = self.devices.compactMap { device in
            if entries.contains("\(device.index)") || isListed(device.uuid) { return device }
            var part = device
            part.instances.removeAll { !isListed($0.uuid) }
            return part.instances.isEmpty ? nil : part
        }
        return reading
    }
}

/// The answer to one question: a reading, or why there is none.
struct GPUAnswer: Hashable, Codable, Sendable {
    var reading: GPUReading?
    var failure: String?
    /// Why the lister's devices are missing.
    var listerFailure: String?
}
