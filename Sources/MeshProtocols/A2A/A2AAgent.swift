internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns

enum A2AOperation: Sendable {
    case send, stream, get, list, cancel, subscribe, extendedCard
    case createPush, getPush, listPush, deletePush
}

enum A2AReply {
    case value(JSONValue)
    case stream(A2ATaskStream)
}

/// A2A's operations on one agent, for one caller. A context is a session.
struct A2AAgent: Sendable {
    let service: AgentService
    let name: String
    let version: A2AVersion
    /// The start of the URLs in its card.
    let origin: String
    let hasSnakeCase: Bool

    func perform(_ operation: A2AOperation, _ params: JSONValue) async throws -> A2AReply {
        switch operation {
        case .send, .stream: return try await self.send(params, streams: operation == .stream)
        case .get:
            let length = try Self.historyLength(in: params)
            let task = try await self.task(params.requiredString("id")).withFiles(from: self.service)
            return .value(self.version.task(task, historyLength: length))
        case .list: return .value(try await self.list(params))
        case .cancel: return .value(self.version.task(try await self.cancel(self.task(params.requiredString("id")))))
        case .subscribe:
            let task = try await self.task(params.requiredString("id"))
            guard !task.run.status.isFinal else {
                throw RPCError(
                    .unsupportedOperation, "the task has ended as \(task.run.status.rawValue); get it instead")
            }
            return .stream(A2ATaskStream(agent: self, snapshot: task, historyLength: nil, purpose: .subscription))
        case .extendedCard: return .value(try self.card(for: self.version))
        case .createPush, .getPush, .listPush, .deletePush: return .value(try await self.push(operation, params))
        }
    }

    /// A run of another agent is not found here.
    func task(_ id: String) async throws -> A2ATask {
        guard let task = try await A2ATask(id, of: self.service, origin: self.origin, hasSnakeCase: self.hasSnakeCase),
            task.run.agent == self.name
        else {
            throw RPCError(
                .taskNotFound, "\(self.name.prefix(64)) has no task '\(id.prefix(64))'; finished tasks expire")
        }
        return task
    }

    /// Returns when the task has ended or needs input.
    func settled(_ start: A2ATask) async throws -> A2ATask {
        var task = start
        while !task.isSettled {
            _ = try await self.service.endOrQuestion(of: task.run.id)
            task = try await self.task(task.id)
        }
        return task
    }

    static func historyLength(in params: JSONValue) throws(RPCError) -> Int? {
        try params.optionalInteger("historyLength", in: 0...Int(Int32.max))
    }

    /// A repeat succeeds in 1.0, which makes the operation idempotent.
    private func cancel(_ before: A2ATask) async throws -> A2ATask {
        // Newest first, so that none of them begins.
        for turn in before.turns.reversed() where !turn.run.status.isFinal {
            _ = try await self.service.cancelIfOpen(turn.run.id)
        }
        let task = try await self.task(before.id)
        let isRepeat = before.run.status.isFinal && self.version == .legacy
        guard !isRepeat, task.run.status == .canceled || !task.run.status.isFinal else {
            throw RPCError(.taskNotCancelable, "task \(task.id) has already ended as \(task.run.status.rawValue)")
        }
        return task
    }
}
