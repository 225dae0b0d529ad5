internal import MeshAPI
internal import MeshRuns
internal import NIOCore
internal import NIOHTTP1

/// A run on a mesh (docs/reference/agent-api.md).
struct RemoteRun: RunHandle {
    let id: String
    let cursor: String?
    let client: NodeClient

    fileprivate var path: String { "/v1/runs/" + NodeClient.segment(self.id) }

    func events() -> any EventSource { RemoteEvents(run: self, cursor: self.cursor) }

    func output() async throws -> Payload {
        var events = RemoteEvents(run: self, cursor: self.cursor)
        while try await !events.take().isEmpty {}
        return try events.outcome?.get() ?? JSONValue.null
    }

    func state() async throws -> (status: RunStatus, questions: [Question]) {
        struct State: Decodable {
            var status: RunStatus
            var questions: [Question]
        }
        let state: State = try convert(
            await self.client.send(.init(path: self.path)), code: "invalid_response", as: "the run")
        return (state.status, state.questions)
    }

    func abort() async throws { _ = try await self.client.send(.init(method: .POST, path: self.path + "/cancel")) }

    /// Without an id, a repeat could answer the run's next question.
    func resume(_ answer: Answer, question: String?) async throws {
        var body = ["input": answer.input]
        for (name, text) in ["question": question, "by": answer.by, "comment": answer.comment] {
            body[name] = text.map(JSONValue.string)
        }
        _ = try await self.client.send(
            .init(method: .POST, path: self.path + "/resume", body: .object(body)), isRepeatable: question != nil)
    }

    /// Nil unless the JSON is that of a run that has ended.
    fileprivate func outcome(of run: JSONValue) -> Result<JSONValue, AgentError>? {
        switch run["status"]?.string.flatMap(RunStatus.init) {
        case .completed: .success(run["output"] ?? .null)
        case .failed: .failure(AgentError(json: run["error"] ?? .null))
        case .canceled: .failure(.aborted(self.id))
        default: nil
        }
    }
}

/// Reads a run's server-sent events, and continues at another node when the connection breaks.
private struct RemoteEvents: EventSource {
    let run: RemoteRun
    var cursor: String?
    private(set) var outcome: Result<JSONValue, AgentError>?
    private var connection: Connection?
    /// The line that has not ended, and the fields of the event that has not.
    private var line: [UInt8] = []
    private var fields: [String: String] = [:]
    private var hasConnected = false
    /// The cursor that the connection began after.
    private var firstCursor: String?

    init(run: RemoteRun, cursor: String?) { (self.run, self.cursor) = (run, cursor) }

    mutating func take() async throws -> [AgentEvent] {
        while true {
            if let outcome = self.outcome { return try outcome.map { _ in [] }.get() }
            var events: [AgentEvent] = []
            for buffer in try await self.read() { try self.parse(buffer, into: &events) }
            if !events.isEmpty { return events }
        }
    }

    private mutating func read() async throws -> [ByteBuffer] {
        guard let connection = self.connection else { return try await self.connect() }
        do {
            let buffers = try await connection.take()
            if !buffers.isEmpty { return buffers }
            // No events follow the run's last one.
            if self.cursor == self.firstCursor {
                self.outcome = self.run.outcome(of: try await self.run.client.send(.init(path: self.run.path)))
            }
        } catch let error as AgentError where error.code == Connection.failed {}
        (self.connection, self.line, self.fields) = (nil, [], [:])
        if self.outcome == nil { try await Task.sleep(for: .milliseconds(100)) }
        return []
    }

    private mutating func connect() async throws -> [ByteBuffer] {
        guard self.cursor?.utf8.allSatisfy({ 0x20..<0x7F ~= $0 }) != false else {
            throw AgentError("invalid_argument", "the cursor is not that of an event")
        }
        let headers = [("Accept", "text/event-stream")] + (self.cursor.map { [("Last-Event-ID", $0)] } ?? [])
        let request = Connection.Request(path: self.run.path + "/events", headers: headers)
        let (connection, start) = try await self.run.client.retrying(request, waitsForNodes: self.hasConnected) {
            ($0, try await $0.response())
        }
        (self.connection, self.hasConnected, self.firstCursor) = (connection, true, self.cursor)
        return start
    }

    /// A node writes each field of an event in one line, as `NAME: VALUE`.
    private mutating func parse(_ buffer: ByteBuffer, into events: inout [AgentEvent]) throws {
        let pieces = buffer.readableBytesView.split(separator: 0x0A, omittingEmptySubsequences: false)
        for (index, piece) in pieces.enumerated() {
            self.line += piece
            guard self.line.count <= Connection.messageBytesMax else {
                throw AgentError("too_large", "an event is too large")
            }
            guard index < pieces.count - 1 else { return }
            let line = exchange(&self.line, with: [])
            if line.isEmpty, let event = try self.endEvent() { events.append(event) }
            guard let colon = line.firstIndex(of: UInt8(ascii: ":")) else { continue }
            let name = String(decoding: line[..<colon], as: UTF8.self)
            guard ["id", "event", "data"].contains(name) else { continue }
            self.fields[name] = String(decoding: line[(colon + 1)...].drop { $0 == 0x20 }, as: UTF8.self)
        }
    }

    private mutating func endEvent() throws -> AgentEvent? {
        let fields = exchange(&self.fields, with: [:])
        self.cursor = fields["id"] ?? self.cursor
        guard let kind = fields["event"].flatMap(AgentEvent.Kind.init), let text = fields["data"] else { return nil }
        guard let body = try? JSON.decode(JSONValue.self, from: text.utf8), let id = body["run"]?.string else {
            throw AgentError("invalid_response", "the node sent an event without a run")
        }
        let data = body["data"] ?? .null
        let payload: JSONValue? =
            switch kind {
            case .started: data["input"]
            case .completed: data["output"]
            case .failed: data["error"]
            case .canceled: nil
            default: data
            }
        if id == self.run.id, [.completed, .failed, .canceled].contains(kind) {
            self.outcome = self.run.outcome(of: data)
        }
        let origin = AgentEvent.Origin(
            run: id, agent: body["agent"]?.string ?? "", parentRun: body["parent_run"]?.string,
            parentAgent: body["parent_agent"]?.string)
        return AgentEvent(
            kind: kind, step: body["step"]?.string, cursor: self.cursor, origin: origin,
            payload: payload ?? JSONValue.null)
    }
}
