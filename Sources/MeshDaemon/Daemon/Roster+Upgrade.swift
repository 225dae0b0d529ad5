internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshPlacement
internal import MeshRuntime

extension Runtime {
    /// Whether the mesh still uses the formats of the previous release.
    ///
    /// False while a new mesh forms, since that goes from no known version straight to the current one.
    var isUpgrading: Bool { self.knowsMesh && !self.supports(.currentFormats) }
}

extension Roster {
    private static let namesMax = 5

    /// Names the members that an unfinished upgrade waits for. It applies only while `Runtime.isUpgrading`.
    var upgradeWarning: Warning {
        let text = "the upgrade to \(Daemon.version) is unfinished, and its new features wait for "
        let awaited = self.members.filter(self.holdsUpUpgrade).sorted { $0.description.name < $1.description.name }
        guard !awaited.isEmpty else {
            return Warning(
                text + "the mesh to turn them on",
                fix: "if this lasts, start the members that are down, or evict those that are gone for good")
        }
        var names = awaited.prefix(Self.namesMax).map(Self.nameAndVersion).joined(separator: ", ")
        if awaited.count > Self.namesMax { names += " and \(awaited.count - Self.namesMax) more" }
        return Warning(
            text + names, fix: "upgrade each in turn, or run 'meshnode evict NAME' for one that is gone for good")
    }

    /// A missing server that gossip has forgotten has no version here, and may be an old one.
    private func holdsUpUpgrade(_ member: Member) -> Bool {
        let isOld = MeshVersion.supported(by: member.description.protocols) < MeshVersion.current
        if member.state == .alive || member.state == .suspect { return isOld }
        let isMissing = self.missing.contains { $0.description.id == member.description.id }
        return isMissing && (isOld || member.description.version.isEmpty)
    }

    private static func nameAndVersion(of member: Member) -> String {
        let version = member.description.version.isEmpty ? "version unknown" : member.description.version
        let state = member.state == .dead || member.state == .left ? ", down" : ""
        return "\(member.description.name) (\(version)\(state))"
    }
}
