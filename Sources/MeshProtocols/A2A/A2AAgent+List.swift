internal import FoundationEssentials
internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

// A2A lists tasks by their last change. A task has the place of the run that gives it its state.
extension A2AAgent {
    /// A page passes over no more runs than this that belong to a task which is listed elsewhere.
    private static let passedOverMax = 200
    /// In the order of their numbers in the protocol buffer.
    private static let states = [
        "unspecified", "submitted", "working", "completed", "failed", "canceled", "input_required", "rejected",
        "auth_required",
    ]

    func list(_ params: JSONValue) async throws -> JSONValue {
        let size = try params.optionalInteger("pageSize", in: 1...100) ?? 50
        let length = try Self.historyLength(in: params)
        let includesArtifacts = try params.optionalBool("includeArtifacts") == true
        let since = try params.optionalString("statusTimestampAfter").map { try Self.time($0) } ?? 0
        let before = try Self.position(params.optionalString("pageToken") ?? "")
        let state = try params.member("status").map { try Self.state($0) } ?? "unspecified"
        let status = ["submitted": RunStatus.pending, "working": .running][state] ?? RunStatus(rawValue: state)
        let filter = RunFilter(agent: self.name, session: try params.optionalString("contextId"), status: status)
        let isPossible = status != nil || state == "unspecified"
        let limit = size + Self.passedOverMax
        let list =
            isPossible
            ? try await self.service.search.changes(of: filter, since: since, before: before, limit: limit) : nil

        var tasks = [JSONValue]()
        var rest = (list?.changes ?? [])[...]
        var next = ""
        while tasks.count < size, let change = rest.popFirst() {
            next = rest.isEmpty && list?.changes.count != limit ? "" : "\(change.at)-\(change.run)"
            guard let run = try await self.service.lookUp(change.run, isWhole: false),
                case let id = try await self.service.search.first(ofChainOf: run).taskID,
                let task = try await A2ATask(
                    id, of: self.service, origin: self.origin, hasSnakeCase: self.hasSnakeCase,
                    isWhole: includesArtifacts),
                task.run.id == change.run, task.run.status == status ?? task.run.status
            else { continue }
            let shown = try await task.withFiles(from: self.service, bytesMax: 0)
            tasks.append(self.version.task(shown, historyLength: length, includesArtifacts: includesArtifacts))
        }
        return [
            "tasks": .array(tasks), "nextPageToken": .string(next), "pageSize": .integer(size),
            "totalSize": .integer(max(tasks.count, list?.total ?? 0)),
        ]
    }

    private static func position(_ token: String) throws(RPCError) -> RunChange? {
        guard !token.isEmpty else { return nil }
        let fields = token.split(separator: "-", maxSplits: 1)
        guard fields.count == 2, token.utf8.count <= 256, let at = UInt64(fields[0]) else {
            throw RPCError(.invalidParams, "'pageToken' must be the 'nextPageToken' of the previous page")
        }
        return RunChange(at: at, run: String(fields[1]))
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

    /// In milliseconds since 1970.
    private static func time(_ text: String) throws(RPCError) -> UInt64 {
        let styles = [Date.ISO8601FormatStyle(includingFractionalSeconds: true), Date.ISO8601FormatStyle()]
        guard text.utf8.count <= 40, let date = styles.lazy.compactMap({ try? $0.parse(text) }).first else {
            throw RPCError(.invalidParams, "'statusTimestampAfter' must be a time such as 2026-03-01T10:00:00Z")
        }
        return UInt64(min(max(0, date.timeIntervalSince1970 * 1_000), 2.5e14).rounded())
    }
}
