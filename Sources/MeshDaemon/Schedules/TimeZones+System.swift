internal import FoundationEssentials
internal import MeshRuntime

extension TimeZones {
    /// The files below `TZDIR`, or else where the package tzdata puts them.
    static let system: TimeZones = {
        let directory = ProcessInfo.processInfo.environment["TZDIR"].flatMap { $0.isEmpty ? nil : $0 }
        return TimeZones { try? FileIO.read((directory ?? "/usr/share/zoneinfo") + "/" + $0, limit: 64 << 10) }
    }()
}
