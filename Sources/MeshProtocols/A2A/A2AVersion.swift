internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

/// A version of A2A, and the JSON that it has for tasks.
enum A2AVersion: String, Sendable {
    case current = "1.0"
    case legacy = "0.3"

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

    func task(_ task: A2ATask, historyLength: Int? = nil, includesArtifacts: Bool = true) -> JSONValue {
        let history = historyLength == 0 ? nil : Array(self.history(of: task).suffix(historyLength ?? .max))
        var artifacts: [JSONValue] = []
        if includesArtifacts {
            if let output = task.run.output, output != .null { artifacts = [self.artifact(output)] }
            artifacts += self.artifacts(ofFilesIn: task)
        }
        return self.object(
            "task",
            [
                "id": .string(task.id), "contextId": .string(task.contextID), "status": self.status(of: task),
                "artifacts": artifacts.isEmpty ? nil : .array(artifacts), "history": history.map(JSONValue.array),
                "metadata": ["usage": Self.usage(of: task)],
            ])
    }

    /// A task as the result of a message, as an event, or as a push notification.
    func event(task: JSONValue) -> JSONValue { self == .current ? ["task": task] : task }

    /// The output of a completed task as a direct reply, which names no task.
    func event(replyOf task: A2ATask) -> JSONValue {
        var message =
            self.message(
                Self.parts(of: task.run.output ?? .null) + task.files.map(OutputPart.file), id: task.id + "-output",
                from: "agent", in: task, metadata: ["run": .string(task.id), "usage": Self.usage(of: task)]
            ).object ?? [:]
        message["taskId"] = nil
        return self == .current ? ["message": .object(message)] : .object(message)
    }

    /// `isLast` says that the stream ends after this event.
    func event(statusOf task: A2ATask, isLast: Bool) -> JSONValue {
        let update = self.object(
            "status-update",
            [
                "taskId": .string(task.id), "contextId": .string(task.contextID), "status": self.status(of: task),
                "final": self == .legacy ? .bool(isLast) : nil,
            ])
        return self == .current ? ["statusUpdate": update] : update
    }

    /// Unless it `appends`, the event replaces the artifact.
    func event(artifact: JSONValue, of task: A2ATask, appends: Bool, isLast: Bool) -> JSONValue {
        let update = self.object(
            "artifact-update",
            [
                "taskId": .string(task.id), "contextId": .string(task.contextID), "artifact": artifact,
                "append": .bool(appends), "lastChunk": .bool(isLast),
            ])
        return self == .current ? ["artifactUpdate": update] : update
    }

    func artifact(_ output: JSONValue) -> JSONValue {
        ["artifactId": "output", "parts": .array(Self.parts(of: output).map(self.part))]
    }

    func artifacts(ofFilesIn task: A2ATask) -> [JSONValue] {
        task.files.enumerated().map { index, file -> JSONValue in
            ["artifactId": .string("file-\(index + 1)"), "name": .string(file.name), "parts": [self.part(.file(file))]]
        }
    }

    /// The parts of an output that declares itself a message.
    static func messageParts(in output: JSONValue) -> [JSONValue]? {
        guard output.object?.count == 2, output["type"] == "message", let parts = output["parts"]?.array, !parts.isEmpty
        else { return nil }
        return parts.map { $0.object?.count == 1 ? $0["text"] ?? $0["data"] ?? $0 : $0 }
    }

    private static func parts(of output: JSONValue) -> [OutputPart] {
        (self.messageParts(in: output) ?? [output]).flatMap(OutputPart.parts)
    }

    private static func usage(of task: A2ATask) -> JSONValue {
        let input = JSONValue.integer(task.usage.tokensIn)
        let output = JSONValue.integer(task.usage.tokensOut)
        return JSONValue(present: [
            "tokensIn": input, "tokensOut": output, "cost": .number(task.usage.cost),
            "tokens_in": task.hasSnakeCase ? input : nil, "tokens_out": task.hasSnakeCase ? output : nil,
        ])
    }

    private func status(of task: A2ATask) -> JSONValue {
        let run = task.run
        var message: JSONValue?
        if run.status == .inputRequired, let question = run.question { message = self.message(question, in: task) }
        if run.status == .failed { message = self.message(errorOf: run, in: task) }
        return JSONValue(present: [
            "state": self.state(run.status), "message": message, "timestamp": .string(task.current.changed),
        ])
    }

    /// For each turn the input, the questions that were answered, and its end if another turn has followed.
    private func history(of task: A2ATask) -> [JSONValue] {
        var messages: [JSONValue] = []
        for turn in task.turns {
            let start = turn.start
            let run = turn.run
            let files = (start.files ?? []).enumerated().filter { $1.step == nil }.map {
                OutputPart.file($1.link(at: $0, of: start.id, origin: task.origin))
            }
            messages.append(
                self.message(
                    (start.input == "" && !files.isEmpty ? [] : [.value(start.input)]) + files,
                    id: turn.message["message_id"]?.string ?? start.id + "-input", from: "user", in: task,
                    metadata: turn.message["metadata"]?.object.map(JSONValue.object)))
            for step in run.steps {
                guard let question = step.question, let answer = step.answer else { continue }
                messages.append(self.message(question, in: task))
                messages.append(
                    self.message([.value(answer.input)], id: question.id + "-answer", from: "user", in: task))
            }
            guard run.id != task.run.id else { continue }
            if run.status == .completed, let output = run.output, output != .null {
                messages.append(self.message(Self.parts(of: output), id: run.id + "-output", from: "agent", in: task))
            }
            if run.status == .failed, let error = self.message(errorOf: run, in: task) { messages.append(error) }
        }
        return messages
    }

    private func message(errorOf run: RunView, in task: A2ATask) -> JSONValue? {
        run.error.map {
            self.message(
                [.value(.string($0.description))], id: run.id + "-error", from: "agent", in: task,
                metadata: ["code": .string($0.code)])
        }
    }

    private func message(_ question: Question, in task: A2ATask) -> JSONValue {
        self.message(
            [.value(.string(question.prompt))], id: question.id, from: "agent", in: task,
            metadata: ["question": .string(question.id), "schema": question.shown.schema])
    }

    private func message(
        _ parts: [OutputPart], id: String, from role: String, in task: A2ATask, metadata: JSONValue? = nil
    ) -> JSONValue {
        self.object(
            "message",
            [
                "messageId": .string(id), "taskId": .string(task.id), "contextId": .string(task.contextID),
                "role": .string(self == .current ? "ROLE_" + role.uppercased() : role),
                "parts": .array(parts.map(self.part)), "metadata": metadata,
            ])
    }

    private func part(_ part: OutputPart) -> JSONValue {
        switch part {
        case .value(let content):
            // A data part of 0.3 holds only objects.
            let isText = content.string != nil || content == .null || self == .legacy && content.object == nil
            return isText
                ? self.object("text", ["text": .string(content.text)]) : self.object("data", ["data": content])
        case .file(let file):
            var fields: [String: JSONValue] = [
                self == .current ? "filename" : "name": .string(file.name),
                self == .current ? "mediaType" : "mimeType": .string(file.mediaType),
            ]
            switch file.content {
            case .base64(let data): fields[self == .current ? "raw" : "bytes"] = .string(data)
            case .url(let url): fields[self == .current ? "url" : "uri"] = .string(url)
            }
            return self == .current ? .object(fields) : self.object("file", ["file": .object(fields)])
        }
    }

    private func object(_ kind: JSONValue, _ members: [String: JSONValue?]) -> JSONValue {
        JSONValue(present: self == .current ? members : members.merging(["kind": kind]) { $1 })
    }
}
