internal import FoundationEssentials
internal import MeshAPI
internal import MeshAgents
internal import MeshCore

enum A2AOperation: Sendable {
    case send, stream, get, list, cancel, subscribe, extendedCard
    case createPush, getPush, listPush, deletePush
}

enum A2AReply {
    case value(JSONValue)
    case stream(A2ATaskStream)
}

/// A2A's operations on one agent, for one caller. A task is a run, and a context is a session.
struct A2AAgent: Sendable {
    let service: AgentService
    let name: String
    let version: A2AVersion
    /// The start of the URLs in its card.
    let origin: String

    func perform(_ operation: A2AOperation, _ params: JSONValue) async throws -> A2AReply {
        switch operation {
        case .send, .stream: return try await self.send(params, streams: operation == .stream)
        case .get:
            let length = try Self.historyLength(in: params)
            return .value(
                self.version.task(try await self.run(params.requiredString("id")).view, historyLength: length))
        case .list: return .value(try await self.list(params))
        case .cancel:
            var run = try await self.run(params.requiredString("id")).view
            if !run.status.isFinal { run = try await self.service.cancel(run.id).view }
            guard run.status == .canceled else {
                throw RPCError(.taskNotCancelable, "task \(run.id) has already ended as \(run.status.rawValue)")
            }
            return .value(self.version.task(run))
        case .subscribe:
            let run = try await self.run(params.requiredString("id"))
            guard !run.status.isFinal else {
                throw RPCError(.unsupportedOperation, "the task has ended as \(run.status.rawValue); get it instead")
            }
            return .stream(
                A2ATaskStream(
                    service: self.service, version: self.version, snapshot: run, historyLength: nil,
                    isSubscription: true))
        case .extendedCard: return .value(try self.card())
        case .createPush, .getPush, .listPush, .deletePush: return .value(try await self.push(operation, params))
        }
    }

    /// A run of another agent is not found here.
    func run(_ id: String) async throws -> RunHistory {
        do {
            let run = try await self.service.run(id)
            if run.agent == self.name { return run }
        } catch let error as MeshError where error.code == .notFound {}
        throw RPCError(.taskNotFound, "\(self.name.prefix(64)) has no task '\(id.prefix(64))'; finished tasks expire")
    }

    private static func historyLength(in params: JSONValue) throws(RPCError) -> Int? {
        try params.optionalInteger("historyLength", in: 0...Int(Int32.max))
    }

    // MARK: Messages

    private func send(_ params: JSONValue, streams: Bool) async throws -> A2AReply {
        let message = try A2AMessage(params["message"])
        let options = params.member("configuration") ?? [:]
        let length = try Self.historyLength(in: options)
        let push = options.member(self.version == .current ? "taskPushNotificationConfig" : "pushNotificationConfig")
        let webhook = try push.map { try self.webhook($0) }
        if let webhook { try await self.service.check(webhook) }

        // A client that hangs up must not leave a run without its push notifications.
        let id = try await Task {
            let id = try await self.deliver(message)
            if let webhook { try await self.service.add(webhook, to: id) }
            return id
        }.value
        guard !streams else {
            return .stream(
                A2ATaskStream(
                    service: self.service, version: self.version, snapshot: try await self.service.run(id),
                    historyLength: length, isSubscription: false))
        }
        let isImmediate = options["returnImmediately"] == true || options["blocking"] == false
        let run = try await isImmediate ? self.service.run(id) : self.service.endOrQuestion(of: id)
        return .value(self.version.event(task: self.version.task(run.view, historyLength: length)))
    }

    /// Starts a run, or answers the question of one. Returns the run's id.
    private func deliver(_ message: A2AMessage) async throws -> String {
        if let id = message.task { return try await self.answer(self.run(id).view, with: message) }
        let input = message.input(for: try self.service.agent(self.name))
        // A message that is sent again gets the same task, and the same new context.
        let key = digest("a2a", self.service.caller.id ?? "", message.id, message.context ?? "", input.canonical)
        do {
            return try await self.service.start(
                RunStart(agent: self.name, input: input, session: message.context ?? key, idempotencyKey: key))
        } catch let refusal as InputRequired {
            return try await self.answer(refusal.run, with: message)
        } catch let error as MeshError where error.code == .invalidArgument {
            // An answer need not match the agent's input schema.
            guard let context = message.context,
                let id = try? await self.service.session(context, of: self.name, after: String(Int.max)).running,
                let run = try? await self.service.run(id).view, run.question != nil
            else { throw error }
            return try await self.answer(run, with: message)
        }
    }

    private func answer(_ run: RunView, with message: A2AMessage) async throws -> String {
        guard message.context ?? run.contextID == run.contextID else {
            throw RPCError(.invalidParams, "task \(run.id) belongs to another context")
        }
        guard let first = run.question else {
            throw RPCError(
                .unsupportedOperation,
                "task \(run.id) is \(run.status.rawValue) and needs no input; send the message with only its contextId")
        }
        guard let question = run.questions.first(where: { $0.id == message.question ?? first.id }) else {
            throw RPCError(.invalidParams, "the question in 'metadata' is not open; get the task for the current one")
        }
        let answer = Answer(message.answer(to: question), by: self.service.caller.id)
        _ = try await self.service.resume(run.id, with: answer, to: question.id)
        return run.id
    }

    // MARK: Listing

    private func list(_ params: JSONValue) async throws -> JSONValue {
        let size = try params.optionalInteger("pageSize", in: 1...100) ?? 50
        let length = try Self.historyLength(in: params)
        let includesArtifacts = params["includeArtifacts"] == true || params["includeArtifacts"] == "true"
        let since = try params.optionalString("statusTimestampAfter").map { try Self.time($0) } ?? ""
        let token = try params.optionalString("pageToken")
        guard token.map(RunList.isCursor) ?? true else {
            throw RPCError(.invalidParams, "'pageToken' must be the 'nextPageToken' of the previous page")
        }
        var filter = RunFilter(agent: self.name, session: try params.optionalString("contextId"))
        var isPossible = true
        if let state = params.member("status"), state != "TASK_STATE_UNSPECIFIED" {
            filter.status = RunStatus.allCases.first { self.version.state($0) == state }
            isPossible = filter.status != nil
            guard isPossible || ["TASK_STATE_REJECTED", "TASK_STATE_AUTH_REQUIRED"].contains(state) else {
                throw RPCError(.invalidParams, "'status' must be a state such as TASK_STATE_WORKING")
            }
        }
        let page = isPossible ? try await self.service.runs(filter, after: token, limit: size) : nil
        var tasks: [JSONValue] = []
        for var run in page?.runs ?? [] where run.changed >= since {
            // A listing leaves large outputs out.
            if includesArtifacts, run.status == .completed, run.output ?? .null == .null {
                run = (try? await self.service.run(run.id).view) ?? run
            }
            tasks.append(self.version.task(run, historyLength: length, includesArtifacts: includesArtifacts))
        }
        return [
            "tasks": .array(tasks), "nextPageToken": .string(page?.next ?? ""), "pageSize": .integer(size),
            "totalSize": .integer(tasks.count),
        ]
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
