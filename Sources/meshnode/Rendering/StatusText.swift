public import MeshAPI
internal import MeshDaemon
internal import MeshDocuments

/// What `status`, `members` and `status --why` print for people.
public enum StatusText {
    /// The mesh in one line, this node in another, its warnings, then the members.
    public static func status(_ status: StatusView, isWide: Bool = false, width: Int?, color: Bool) -> String {
        let mesh = status.mesh
        let node = status.node
        let counts = mesh.members
        let health = self.health(of: mesh, color: color) + (mesh.paused == true ? ", paused" : "")
        let state = Style(state: node.state).applied(to: printable(node.state), color: color)
        let short = mesh.id.prefix(8)
        let meshName = ["", "mesh-\(short)"].contains(mesh.name) ? "\(short)" : "\(mesh.name) (\(short))"
        var lines = [
            "mesh \(printable(meshName)) is \(health): \(counts.alive) alive, \(counts.suspect) suspect, "
                + "\(counts.dead) dead, \(counts.left) left",
            "node \(printable(node.name)) (\(node.id.prefix(8))) is \(state), up "
                + "\(Human.duration(seconds: node.uptime_s)), at \(printable(node.address)), "
                + "API at \(printable(node.http ?? "its socket only"))",
        ]
        lines += self.quorum(status.members)
        if node.local_health > 0 {
            let text = """
                local health \(node.local_health) of 7: this node is slow, so it waits longer before it suspects \
                others
                """
            lines.append(Style.warning.applied(to: text, color: color))
        }
        lines += node.warnings.map { Style.warning.applied(to: "warning: " + printable($0), color: color) }
        return lines.joined(separator: "\n") + "\n\n"
            + self.members(status.members, isWide: isWide, width: width, color: color)
    }

    private static func health(of mesh: MeshView, color: Bool) -> String {
        guard let failing = mesh.failing, let first = failing.first else {
            return Style(state: mesh.health).applied(to: printable(mesh.health), color: color)
        }
        let subject = failing.count == 1 ? "\(first) is" : "\(first) and \(failing.count - 1) more are"
        let text = "\(mesh.health), \(mesh.health == "healthy" ? "but" : "and") \(subject) failing"
        return Style.warning.applied(to: printable(text), color: color)
    }

    /// Which members can be lost. Empty for a node that is alone or does not know.
    private static func quorum(_ members: [MemberView]) -> [String] {
        let holders = members.filter { $0.can_be_lost != nil && $0.replicas != "none" }
        guard members.count > 1, !holders.isEmpty else { return [] }
        let spare = holders.filter { $0.can_be_lost == true }.map { printable($0.name) }.sorted()
        let hasOthers = members.contains { $0.replicas == "none" }
        var parts = hasOthers ? ["all members without replicas"] : []
        if spare.count == holders.count {
            parts.append(hasOthers ? "any one of the others" : "any one member")
        } else if !spare.isEmpty {
            parts.append((spare.count == 1 ? "" : "one of ") + spare.joined(separator: ", "))
        } else {
            parts.append(hasOthers ? "no other" : "no member")
        }
        return ["can be lost without losing a quorum: " + parts.joined(separator: ", and ")]
    }

    /// `isWide` adds what hardware the members have, and leaves out less needful columns where there is no room.
    /// Without it, the table still names the GPUs, if any member has one.
    public static func members(
        _ members: [MemberView], isWide: Bool = false, width: Int?, color: Bool
    ) -> String {
        let hasReservations = members.contains { $0.capabilities[FactKey.gpuReserved] != nil }
        let hasRoles = members.contains { $0.replicas ?? "held" != "held" }
        let roles: [Table.Column] = hasRoles ? [.left("REPLICAS")] : []
        let hasGPUs = members.contains { $0.hardware?.gpus.isEmpty == false }
        let gpus: [Table.Column] = hasGPUs ? [.flexible("GPUS", min: 8)] : []
        let hardware: [Table.Column] =
            [
                .right("CORES"), .right("MEMORY"), .flexible("GPUS", min: 8), .right("GPU MEMORY").dispensable(1),
            ] + (hasReservations ? [Table.Column.right("GPU RESERVED").dispensable(1)] : [])
        func optional(_ column: Table.Column, _ rank: Int) -> Table.Column {
            isWide ? column.dispensable(rank) : column
        }
        var table = Table(
            [
                .flexible("NAME", min: 8), optional(.left("ID"), 2), .flexible("ADDRESS", min: 15), .left("STATE"),
                .right("SINCE"), optional(.right("INC"), 7), optional(.right("RTT"), 3), .flexible("ZONE", min: 4),
                optional(.flexible("VERSION", min: 5), 6), optional(.right("ACTORS"), 4),
                optional(.right("DEPTH"), 5),
            ] + roles + (isWide ? hardware : gpus) + [.flexible("CAPABILITIES", min: 8)])
        for member in members {
            let told = member.hardware ?? HardwareView()
            let reserved = member.capabilities[FactKey.gpuReserved].flatMap { try? ByteCountText(parsing: $0).bytes }
            let ofHardware =
                [
                    CapabilitiesText.cores(told), CapabilitiesText.memory(told), CapabilitiesText.gpus(told),
                    CapabilitiesText.gpuMemory(told),
                ] + (hasReservations ? [Human.bytes(reserved ?? (told.gpus.isEmpty ? nil : 0))] : [])
            let ofGPUs: [String] = hasGPUs ? [CapabilitiesText.gpus(told)] : []
            let role: [String] = hasRoles ? [Human.text(member.replicas ?? "")] : []
            table.add(
                [
                    Human.text(member.name), String(member.id.prefix(8)), member.address, self.state(of: member),
                    Human.duration(seconds: member.since_s), String(member.incarnation),
                    Human.milliseconds(member.rtt_ms), Human.text(member.zone), Human.text(member.version),
                    Human.count(member.actors), Human.count(member.mailbox_depth),
                ] + role + (isWide ? ofHardware : ofGPUs) + [Human.labels(CapabilitiesText.said(member.capabilities))],
                styles: [3: member.path == "stream" ? .warning : Style(state: member.state)])
        }
        return table.text(width: width, color: color)
    }

    /// A member that is kept by its stream alone is marked: its warning says why.
    private static func state(of member: MemberView) -> String {
        member.path == "stream" ? member.state + "/stream" : member.state
    }

    public static func why(_ why: WhyView, width: Int?, color: Bool) -> String {
        let member = why.member
        let state = Style(state: member.state).applied(to: printable(member.state), color: color)
        var lines = [
            "\(printable(member.name)) (\(member.id.prefix(8))) at \(printable(member.address)) is \(state) since "
                + "\(Human.duration(seconds: member.since_s)), incarnation \(member.incarnation), boot "
                + "\(member.boot_epoch)"
        ]
        guard !why.changes.isEmpty else { return lines[0] + "\nno state change is recorded" }
        var table = Table([
            .right("AGO"), .left("CHANGE"), .left("CAUSE"), .right("INC"), .right("BOOT"), .flexible("ACCUSER", min: 8),
            .flexible("CONFIRMED BY", min: 12), .right("HEALTH"), .flexible("LAST ROUND TRIPS", min: 16),
        ])
        for change in why.changes {
            table.add([
                Human.duration(seconds: change.seconds_ago), (change.from.map { "\($0) -> " } ?? "") + change.to,
                change.cause, String(change.incarnation), String(change.boot_epoch), change.accuser ?? "-",
                change.confirmations.isEmpty ? "-" : change.confirmations.joined(separator: ","),
                String(change.local_health),
                change.round_trips_ms.isEmpty
                    ? "-" : change.round_trips_ms.map { Human.milliseconds($0) }.joined(separator: " "),
            ])
        }
        lines.append(table.text(width: width, color: color))
        return lines.joined(separator: "\n\n")
    }
}
