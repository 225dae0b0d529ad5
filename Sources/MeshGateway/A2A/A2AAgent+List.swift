internal import FoundationEssentials
internal import MeshAPI
internal import MeshAgents

// A2A lists tasks by their last change, and the index has runs by their start. So a window of runs is read and sorted.
extension A2AAgent {
    /// A page token.
    private struct Position {
        /// The index's cursor for the window; nil for the newest.
        var window: String?
        /// The sort key of the last task that was listed from it.
        var last: String?

        var text: String { (self.window ?? "") + (self.last.map { "~" + $0 } ?? "") }

        init(window: String?, last: String? = nil) { (self.window, self.last) = (window, last) }

        init(_ token: String?) throws(RPCError) {
            let fields = (token ?? "").split(separator: "~", maxSplits: 1, omittingEmptySubsequences: false)
            self.init(
                window: fields[0].isEmpty ? nil : String(fields[0]), last: fields.dropFirst().first.map(String.init))
            guard self.window.map(RunList.isCursor) ?? true, self.last?.first?.isNumber ?? (self.last == nil) else {
                throw RPCError(.invalidParams, "'pageToken' must be the 'nextPageToken' of the previous page")
            }
        }
    }

    private static let windowSize = 500
    /// In the order of their numbers in the protocol buffer.
    private static let states = [
        "unspecified", "submitted", "working", "completed", "failed", "canceled", "input_required", "rejected",
        "auth_required",
    ]

    func list(_ params: JSONValue) async throws -> JSONValue {
        let size = try params.optionalInteger("pageSize", in: 1...100) ?? 50
        let length = try Self.historyLength(in: params)
        let includesArtifacts = try params.optionalBool("includeArtifacts") == true
        let since = try params.optionalString("statusTimestampAfter").map { try Self.time($0) } ?? ""
        let position = try Position(params.optionalString("pageToken"))
        let state = try params.member("status").map { try Self.state($0) } ?? "unspecified"
        let status = ["submitted": RunStatus.pending, "working": .running][state] ?? RunStatus(rawValue: state)
        let filter = RunFilter(agent: self.name, session: try params.optionalString("contextId"), status: status)
        let isPossible = status != nil || state == "unspecified"
        let window =
            isPossible ? try await self.service.runs(filter, after: position.window, limit: Self.windowSize) : nil

        let changes = Dictionary(
            (window?.runs ?? []).filter { $0.continuedFrom == nil }.map { ($0.taskID, $0.changed) }
        ) { max($0, $1) }
        let all = changes.filter { $0.value >= since }.map { (key: $0.value + $0.key, id: $0.key) }
            .sorted { $0.key > $1.key }
        let rest = all.drop { entry in position.last.map { entry.key >= $0 } ?? false }
        let page = rest.prefix(size)
        var tasks: [JSONValue] = []
        for (_, id) in page {
            guard let task = try await A2ATask(id, of: self.service, origin: self.origin, isWhole: includesArtifacts),
                task.run.agent == self.name, task.run.status == status ?? task.run.status
            else { continue }
            let shown = try await task.withFiles(from: self.service, bytesMax: 0)
            tasks.append(self.version.task(shown, historyLength: length, includesArtifacts: includesArtifacts))
        }
        let next =
            rest.count > size ? Position(window: position.window, last: page.last?.key) : Position(window: window?.next)
        return [
            "tasks": .array(tasks), "nextPageToken": .string(next.text), "pageSize": .integer(size),
            "totalSize": .integer(all.count - (page.count - tasks.count)),
        ]
    }

    /// Reads the names of both versions, and ProtoJSON's numbers.
    private static func state(_ json: JSONValue) throws(RPCError) -> String {
        if let number = Int(json.plainText), Self.states.indices.contains(number) { return Self.states[number] }
        let name = json.text.prefix(64).lowercased().replacing("task_state_", with: "").replacing("-", with: "_")
        guard Self.states.contains(name) else {
            throw RPCError(.invalidParams, "'status' must be a state such as TASK_STATE_WORKING")
        }
        return name
    }

    /// In the form of a run's times, which compare as strings.
    private static func time(_ text: String) throws(RPCError) -> String {
        let styles = [Date.ISO8601FormatStyle(includingFractionalSeconds: true), Date.ISO8601FormatStyle()]
        guard text.utf8.count <= 40, let date = styles.lazy.compactMap({ try? $0.parse(text) }).first else {
            throw RPCError(.invalidParams, "'statusTimestampAfter' must be a time such as 2026-03-01T10:00:00Z")
        }
        return wallTime(UInt64(min(max(0, date.timeIntervalSince1970 * 1_000), 2.5e14).rounded()))
    }
}
