internal import FoundationEssentials
internal import MeshCore
internal import MeshServing

/// Joins NVML's readings and the lister's into one, keeps each device's number, and tells which devices are lost.
struct GPUInventory: Sendable {
    /// A device is lost when so many successful readings in a row lack it.
    private static let absencesMax = 2
    /// The first words of NVIDIA's descriptions.
    private static let nvidiaBrands: Set<Substring> = ["NVIDIA", "GeForce", "Quadro", "Tesla", "GRID"]

    private let bootID: String
    /// By UUID.
    private var numbers: [String: Int] = [:]
    private var absences: [String: Int] = [:]
    /// Of the listed devices.
    private var descriptions: [String: String] = [:]
    private var lastListing = 0

    /// - Parameter bootID: the same for all nodes of one machine.
    init(bootID: String) { self.bootID = bootID }

    init() {
        let id = try? String(contentsOfFile: "/proc/sys/kernel/random/boot_id", encoding: .utf8)
        // Without the id, devices must not be taken for those of another machine.
        self.init(bootID: id ?? UUID().uuidString)
    }

    /// The UUIDs of the devices and instances that are known to be lost.
    ///
    /// Equal listed cards move up when one disappears, so the UUID that is missing may be that of a healthy card.
    var lost: Set<String> {
        let missing = self.missing
        let remaining = Set(self.descriptions.filter { !missing.contains($0.key) }.values)
        return missing.filter { self.descriptions[$0].map(remaining.contains) != true }
    }

    /// The names that no device has any more, such as `gpu.0`.
    var lostNames: Set<String> { Set(self.missing.compactMap { self.numbers[$0] }.map { "gpu.\($0)" }) }

    private var missing: Set<String> { Set(self.absences.filter { $0.value >= Self.absencesMax }.keys) }

    /// - Parameter nvml: nil on a machine without NVIDIA's driver.
    mutating func join(_ nvml: GPUAnswer?, _ lister: GPULister.Latest) -> GPUAnswer? {
        var answer = nvml ?? GPUAnswer()
        if let reading = nvml?.reading {
            answer.reading?.devices = self.numbered(reading.devices)
            self.countAbsences(in: reading)
        }
        switch lister.listing {
        case .devices(let all)?, .unconfirmed(let all)?:
            let devices = self.listed(all, beside: nvml, named: answer.reading)
            let present = devices.compactMap(\.uuid)
            if case .devices? = lister.listing, lister.number != self.lastListing {
                self.countAbsences(of: present, isListed: true)
            }
            for uuid in present { self.absences[uuid] = 0 }
            self.lastListing = lister.number
            if !devices.isEmpty, answer.reading == nil { answer.reading = GPUReading() }
            answer.reading?.devices += devices
        case .failure(let reason)?: answer.listerFailure = reason
        case nil: break
        }
        return answer == GPUAnswer() ? nil : answer
    }

    // MARK: Numbers

    /// A device gets the driver's index, unless another device has had that number.
    private mutating func numbered(_ devices: [GPUReading.Device]) -> [GPUReading.Device] {
        var result: [GPUReading.Device] = []
        for var device in devices {
            device.backend = "cuda"
            if let uuid = device.uuid { device.index = self.number(of: uuid, from: device.index) }
            if !result.contains(where: { $0.index == device.index }) { result.append(device) }
        }
        return result
    }

    private mutating func number(of uuid: String, from first: Int) -> Int {
        if let number = self.numbers[uuid] { return number }
        var number = first
        while self.numbers.values.contains(number) { number += 1 }
        self.numbers[uuid] = number
        return number
    }

    // MARK: The lister's devices

    private mutating func listed(_ all: [EngineDevice], beside nvml: GPUAnswer?, named reading: GPUReading?)
        -> [GPUReading.Device]
    {
        let known = reading?.devices ?? []
        let failed = (reading?.failures ?? [:]).keys.compactMap {
            Int($0.split(separator: ".").dropFirst().first ?? "")
        }
        let first = ((known.map(\.index) + failed).max() ?? -1) + 1
        let models = known.compactMap(\.model)
        // NVML decides about all of NVIDIA's cards, also about those that are hidden or do not answer.
        let others = Self.withoutDuplicates(all).filter { nvml == nil || !Self.isNVIDIA($0, models: models) }
        var devices: [GPUReading.Device] = []
        for device in others.prefix(GPUReading.devicesMax) {
            let rank = devices.count { $0.model == device.description }
            let digest = sipHash24("\(self.bootID) \(rank) \(device.description)".utf8, key: (0, 0))
            let uuid = GPUDevice.listedPrefix + String(digest, radix: 16)
            self.descriptions[uuid] = device.description
            devices.append(
                GPUReading.Device(
                    index: self.number(of: uuid, from: first), model: device.description, uuid: uuid,
                    memory: GPUReading.Memory(totalBytes: UInt64(device.total), freeBytes: UInt64(device.free)),
                    backend: device.backend, listedName: device.name, isIntegrated: device.isIntegrated))
        }
        return devices
    }

    private static func isNVIDIA(_ device: EngineDevice, models: [String]) -> Bool {
        device.backend == "cuda" || models.contains(device.description)
            || self.nvidiaBrands.contains(device.description.prefix { $0 != " " })
    }

    /// A build with several back ends lists a card once for each. Vulkan's description adds the name of its driver.
    private static func withoutDuplicates(_ all: [EngineDevice]) -> [EngineDevice] {
        var unmatched = all.filter { $0.backend != "vulkan" }
        return all.filter { device in
            guard device.backend == "vulkan",
                let twin = unmatched.firstIndex(where: { device.description.contains($0.description) })
            else { return true }
            unmatched.remove(at: twin)
            return false
        }
    }

    // MARK: Losses

    private mutating func countAbsences(in reading: GPUReading) {
        let present = reading.devices.flatMap { [$0.uuid] + $0.instances.map(\.uuid) }
        // A device that answers but whose identity cannot be read may be any of the missing ones.
        guard !reading.failures.keys.contains(where: { $0.hasSuffix(".uuid") || $0.hasSuffix(".mig") }) else { return }
        self.countAbsences(of: present.compactMap(\.self), isListed: false)
    }

    private mutating func countAbsences(of present: [String], isListed: Bool) {
        for uuid in self.absences.keys where uuid.hasPrefix(GPUDevice.listedPrefix) == isListed {
            self.absences[uuid, default: 0] += 1
        }
        for uuid in present { self.absences[uuid] = 0 }
    }
}
