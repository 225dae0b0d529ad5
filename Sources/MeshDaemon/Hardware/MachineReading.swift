package import MeshAPI
internal import MeshMembership

/// What a daemon on this machine would advertise, read once and without a daemon.
package struct MachineReading: Encodable {
    package var capabilities: [String: String]
    package var hardware: HardwareView?
    /// What could not be read, and why.
    package var failures: [String: String]

    package init(dataDirectory: String, nvml: NVMLSetting, lister: ListerSetting?) {
        let host = HostReading(dataDirectory: dataDirectory)
        let listing = (lister ?? ListerSetting(beside: nvml)).find().map { program -> DeviceListing in
            do throws(SpawnFailure) {
                let process = try ListerProcess(program, hidesCUDA: nvml.hasDriver)
                defer { process.end() }
                return process.read()
            } catch { return DeviceListing(error) }
        }
        var inventory = GPUInventory()
        let answer = inventory.join(GPUReader(nvml).read(), GPULister.Latest(listing: listing))
        let facts = host.facts + (answer?.reading?.facts ?? [])
        self.capabilities = Dictionary(facts.map { ($0.label.key, $0.label.value) }, uniquingKeysWith: { $1 })
        self.hardware = HardwareView(self.capabilities)
        self.failures = host.failures.merging(answer?.reading?.failures ?? [:]) { $1 }
        self.failures["gpu"] = answer?.failure ?? self.failures["gpu"]
        self.failures["gpu.lister"] = answer?.listerFailure
    }
}
