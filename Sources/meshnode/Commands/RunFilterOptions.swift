internal import ArgumentParser
internal import MeshAPI
internal import MeshDocuments
internal import MeshSupport

/// Selects runs, for `runs list` and for the commands that change many runs.
struct RunFilterOptions: ParsableArguments {
    @Option(help: ArgumentHelp("Only the runs of this agent.", valueName: "NAME"), completion: .agents) var agent:
        String?
    @Option(help: ArgumentHelp("Only the runs of this session.", valueName: "NAME")) var session: String?
    @Option(
        help: ArgumentHelp("pending, running, input_required, completed, failed or canceled.", valueName: "STATUS"),
        completion: .list(["pending", "running", "input_required", "completed", "failed", "canceled"]))
    var status: String?
    @Option(help: ArgumentHelp("Only the children of this run; none for top-level runs.", valueName: "ID")) var parent:
        String?
    @Option(help: ArgumentHelp("Only the runs that this actor has started.", valueName: "PATH")) var actor: String?
    @Option(help: ArgumentHelp("Only the runs of this namespace.", valueName: "NAME")) var namespace: String?
    @Flag(help: "Only the runs that do not fit their agent's code.") var stalled = false
    @Option(help: ArgumentHelp("Only the runs with this label; may be given several times.", valueName: "NAME=VALUE"))
    var label: [String] = []
    @Option(help: ArgumentHelp("Only the runs of this version of their agent.", valueName: "VERSION")) var version:
        String?
    @Option(help: ArgumentHelp("Only the runs of this end user.", valueName: "NAME")) var user: String?
    @Option(help: ArgumentHelp("Only the runs of this API key or JWT subject.", valueName: "NAME")) var owner: String?
    @Option(help: ArgumentHelp("Only runs started since: 2h, 2026-11-21 or 2026-11-21T12:00:00Z.", valueName: "TIME"))
    var since: String?
    @Option(help: ArgumentHelp("Only runs started before this time.", valueName: "TIME")) var until: String?
    @Option(help: ArgumentHelp("Only runs with these words in their input, output or error.", valueName: "WORDS"))
    var search: String?

    func validate() throws {
        guard self.status != "stalled" else {
            throw ValidationError("a stalled run has the status running; select it with --stalled")
        }
        _ = try runLabels(self.label)
    }

    /// The parameters of the API's query. A duration counts back from the time of this call.
    var parameters: [(name: String, value: String)] {
        let single: KeyValuePairs<String, String?> = [
            "agent": self.agent, "session": self.session, "status": self.status, "stalled": self.stalled ? "true" : nil,
            "version": self.version, "user": self.user, "owner": self.owner, "since": self.since.map(Self.time),
            "until": self.until.map(Self.time), "q": self.search, "parent": self.parent, "namespace": self.namespace,
            "actor": self.actor,
        ]
        return single.compactMap { name, value in value.map { (name, $0) } } + self.label.map { ("label", $0) }
    }

    /// `path` with the filter and `more` as its query.
    func path(_ path: String, _ more: [(name: String, value: String)]) -> String {
        path + "?" + (self.parameters + more).map { "\($0.name)=\(percentEncoded($0.value))" }.joined(separator: "&")
    }

    private static func time(_ text: String) -> String {
        guard let age = try? Duration(parsing: text) else { return text }
        let now = systemWallClock()
        return wallTime(now - min(now, UInt64(age / .milliseconds(1))))
    }
}

/// The values of `--label`, by name.
func runLabels(_ pairs: [String]) throws -> [String: String] {
    var labels: [String: String] = [:]
    for pair in pairs {
        let parts = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        guard parts.count == 2, !parts[0].isEmpty else {
            throw ValidationError("--label takes NAME=VALUE, for example: --label batch=may")
        }
        guard labels.updateValue(parts[1], forKey: parts[0]) ?? parts[1] == parts[1] else {
            throw ValidationError("--label gives '\(printable(parts[0]))' two values; a run has one for each name")
        }
    }
    return labels
}
