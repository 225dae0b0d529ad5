internal import MeshAPI
internal import MeshWorkers

/// The answer of `GET /v1/workers`, for people.
struct WorkerList: Decodable, Sendable {
    var workers: [WorkerView]

    var text: String {
        var table = Table([
            .flexible("INSTANCE", min: 12), .left("NODE"), .right("SLOTS"), .flexible("SERVES", min: 16),
        ])
        for worker in self.workers {
            let agents = worker.agents.map { name in
                let version = worker.versions?[name]?.version.map { "@" + $0 } ?? ""
                let note = worker.retired == true ? " (open runs only)" : ""
                return name + version + (worker.inactive.contains(name) ? " (inactive)" : note)
            }
            let isFrozen = worker.frozen == true
            table.add(
                [
                    worker.instance, worker.node,
                    isFrozen ? "frozen" : worker.draining ? "draining" : "\(worker.busy)/\(worker.slots)",
                    Human.text((agents + worker.actors).joined(separator: ", ")),
                ], styles: isFrozen ? [2: .bad] : [:])
        }
        return table.text(width: Terminal.width, color: Terminal.hasColor)
    }

    /// One for each frozen worker.
    var warnings: [String] {
        self.workers.filter { $0.frozen == true }.map {
            printable(
                "worker \($0.instance) on \($0.node) is frozen and gets no new runs: look for a blocking call in an "
                    + "async handler")
        }
    }
}

/// The answer of `GET /v1/versions`, for people.
struct VersionList: Decodable, Sendable {
    struct Version: Decodable, Sendable {
        var agent: String
        var version: String?
        var workers: Int
        var open: Int
        var stalled: Int
        var current: Bool
        var pinned: Bool
    }

    var versions: [Version]

    var text: String {
        var table = Table([
            .flexible("AGENT", min: 8), .flexible("VERSION", min: 12), .right("WORKERS"), .right("OPEN"),
            .right("STALLED"), .left("NEW RUNS"),
        ])
        for row in self.versions {
            table.add(
                [
                    row.agent, row.version ?? "-", String(row.workers), String(row.open), String(row.stalled),
                    (row.current ? "yes" : "no") + (row.pinned ? " (pinned)" : ""),
                ], styles: row.stalled > 0 ? [4: .bad] : [:])
        }
        return table.text(width: Terminal.width, color: Terminal.hasColor)
    }

    var warnings: [String] {
        let unserved = self.versions.filter { $0.pinned && $0.workers == 0 }.map {
            printable(
                "\($0.agent) is pinned to \($0.version ?? "-"), which has no worker; the pin applies once one attaches")
        }
        let stalled = self.versions.filter { $0.stalled > 0 }
        guard !stalled.isEmpty else { return unserved }
        let count = counted(stalled.reduce(0) { $0 + $1.stalled }, "stalled run")
        let agents = printable(Set(stalled.map(\.agent)).sorted().joined(separator: ", "))
        return unserved + ["\(count) of \(agents): 'meshnode runs list --stalled' shows what differs"]
    }
}
