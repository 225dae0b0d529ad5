internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshRuntime

/// Wrong clocks as members advertise them, so that `status` shows them on every node.
enum ClockReport {
    /// By how much this node's clock is ahead of the mesh. Less than a second counts as none.
    static var ownSeconds: Int64 {
        let error = MeshTime.systemError
        return abs(error) < 1_000 ? 0 : (error + 500 * error.signum()) / 1_000
    }

    static var field: Label? {
        let seconds = self.ownSeconds
        return seconds == 0 ? nil : Label(AdvertisedField.clockError, "\(seconds)")
    }

    static func warnings(among members: [Member], local: NodeID) -> [Warning] {
        members.filter { $0.state == .alive }.compactMap { member in
            let advertised = member.capabilities.first { $0.key == AdvertisedField.clockError }
            return (member.description.id == local ? self.field : advertised).flatMap { Int64($0.value) }
                .map { self.warning(for: member.description.name, seconds: $0) }
        }
    }

    static func warning(for name: String, seconds: Int64) -> Warning {
        let amount = Human.duration(seconds: abs(Double(seconds)))
        return Warning(
            "the clock of \(name) is \(amount) \(seconds > 0 ? "ahead of" : "behind") the mesh's time, which the node uses instead",
            fix: "synchronize the members' clocks with NTP")
    }
}
