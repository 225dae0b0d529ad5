internal import MeshAPI
internal import MeshAgents

/// A version of A2A, and the JSON that it has for runs.
enum A2AVersion: String, Sendable {
    case current = "1.0"
    case legacy = "0.3"

    /// The id of a task's only artifact.
    private static let artifactID: JSONValue = "output"

    /// A patch number is ignored.
    init(header: String) throws(RPCError) {
        guard let version = Self(rawValue: header.split(separator: ".").prefix(2).joined(separator: ".")) else {
            throw RPCError(.versionNotSupported, "A2A-Version '\(header.prefix(32))' is not supported; use 1.0 or 0.3")
        }
        self = version
    }

    func state(_ status: RunStatus) -> JSONValue {
        let name = [.pending: "submitted", .running: "working"][status] ?? status.rawValue
        return .string(self == .current ? "TASK_STATE_" + name.uppercased() : name.replacing("_", with: "-"))
    }

    func task(_ run: RunView, historyLength: Int? = nil, includesArtifacts: Bool = true) -> JSONValue {
        let history = historyLength == 0 ? nil : Array(self.history(of: run).suffix(historyLength ?? .max))
        let output = includesArtifacts && run.output != .null ? run.output : nil
        let usage: JSONValue = [
            "tokens_in": .integer(run.usage.tokensIn), "tokens_out": .integer(run.usage.tokensOut),
            "cost": .number(run.usage.cost),
        ]
        return self.object(
            "task",
            [
                "id": .string(run.id), "contextId": .string(run.contextID), "status": self.status(of: run),
                "artifacts": output.map { [self.artifact($0)] }, "history": history.map(JSONValue.array),
                "metadata": ["usage": usage],
            ])
    }

    /// A task as the result of a message, as an event, or as a push notification.
    func event(task: JSONValue) -> JSONValue { self == .current ? ["task": task] : task }

    /// `isLast` says that the stream ends after this event.
    func event(statusOf run: RunView, isLast: Bool) -> JSONValue {
        let update = self.object(
            "status-update",
            [
                "taskId": .string(run.id), "contextId": .string(run.contextID), "status": self.status(of: run),
                "final": self == .legacy ? .bool(isLast) : nil,
            ])
        return self == .current ? ["statusUpdate": update] : update
    }

    /// Unless it `appends`, the event replaces the artifact.
    func event(output: JSONValue, of task: (id: String, context: String), appends: Bool, isLast: Bool) -> JSONValue {
        let update = self.object(
            "artifact-update",
            [
                "taskId": .string(task.id), "contextId": .string(task.context), "artifact": self.artifact(output),
                "append": .bool(appends), "lastChunk": .bool(isLast),
            ])
        return self == .current ? ["artifactUpdate": update] : update
    }

    private func status(of run: RunView) -> JSONValue {
        var message: JSONValue?
        if run.status == .inputRequired, let question = run.question { message = self.message(question, in: run) }
        if run.status == .failed, let error = run.error {
            message = self.message(
                .string(error.description), id: run.id + "-error", from: "agent", in: run,
                metadata: ["code": .string(error.code)])
        }
        return JSONValue(present: [
            "state": self.state(run.status), "message": message, "timestamp": .string(run.changed),
        ])
    }

    /// The input, and the run's own questions that were answered.
    private func history(of run: RunView) -> [JSONValue] {
        var messages = [self.message(run.input, id: run.id + "-input", from: "user", in: run)]
        for step in run.steps {
            guard let question = step.question, let answer = step.answer else { continue }
            messages.append(self.message(question, in: run))
            messages.append(self.message(answer.input, id: question.id + "-answer", from: "user", in: run))
        }
        return messages
    }

    private func message(_ question: Question, in run: RunView) -> JSONValue {
        self.message(
            .string(question.prompt), id: question.id, from: "agent", in: run,
            metadata: ["question": .string(question.id), "schema": question.schema])
    }

    private func message(
        _ content: JSONValue, id: String, from role: String, in run: RunView, metadata: JSONValue? = nil
    ) -> JSONValue {
        self.object(
            "message",
            [
                "messageId": .string(id), "taskId": .string(run.id), "contextId": .string(run.contextID),
                "role": .string(self == .current ? "ROLE_" + role.uppercased() : role), "parts": [self.part(content)],
                "metadata": metadata,
            ])
    }

    private func artifact(_ content: JSONValue) -> JSONValue {
        ["artifactId": Self.artifactID, "parts": [self.part(content)]]
    }

    /// A data part of 0.3 holds only objects.
    private func part(_ content: JSONValue) -> JSONValue {
        let isText = content.string != nil || content == .null || self == .legacy && content.object == nil
        return isText ? self.object("text", ["text": .string(content.text)]) : self.object("data", ["data": content])
    }

    private func object(_ kind: JSONValue, _ members: [String: JSONValue?]) -> JSONValue {
        JSONValue(present: self == .current ? members : members.merging(["kind": kind]) { $1 })
    }
}

extension RunView {
    /// A run that another API has started may have no session.
    var contextID: String { self.session ?? self.id }

    /// When the run last changed, in RFC 3339.
    var changed: String { self.ended ?? self.steps.map { $0.ended ?? $0.started }.max() ?? self.created }
}
