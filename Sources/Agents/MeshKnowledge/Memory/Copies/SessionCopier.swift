internal import Logging
package import MeshAPI
internal import MeshCapabilities
internal import MeshCore
internal import MeshDocuments
package import MeshEngine
internal import MeshJournal
internal import MeshMailboxes
internal import MeshRunActors
internal import MeshRuns
internal import MeshServices
internal import MeshStore
internal import Metrics
internal import Synchronization

/// The actor that brings one session's copy up to date. No run waits for it.
///
/// Each turn reads the session as it is then, so a copy never goes back, and one success covers all earlier changes.
package struct SessionCopier: Sendable {
    /// The keys of its state.
    private enum Key {
        /// The `copy_to` that has the copy, so that a delete still reaches it after the definition has changed.
        static let store = "store"
        /// Present while a message that tries again is on its way.
        static let retry = "retry"
    }

    /// Lets one turn at a time wait for a store that hangs, so that the copies in other stores go on.
    private final class HangingStores: Sendable {
        /// By their definitions: whether a turn is trying the store now.
        private let stores = Mutex<[JSONValue: Bool]>([:])

        func write(to store: JSONValue, _ body: () async throws -> Void) async throws {
            let isTaken = self.stores.withLock { $0[store] != nil && $0.updateValue(true, forKey: store) == true }
            guard !isTaken else { throw AgentError(.storeFailed, "the store has not answered the last write") }
            let began = ContinuousClock.now
            var hasFailed = true
            defer { self.stores.withLock { $0[store] = hasFailed && .now - began > .seconds(5) ? false : nil } }
            try await body()
            hasFailed = false
        }
    }

    private static let pauseMax = Duration.seconds(300)
    /// At the longest pause, these take 30 days.
    private static let failuresMax = 8_640
    /// Turns that wait for a store must leave threads for other database calls.
    private static let activationsMax = 4

    private let service: AgentService
    private let memory: MemoryService
    private let hanging = HangingStores()

    package init(_ engine: Engine, memory: MemoryService) {
        self.service = engine.service(for: .admin)
        self.memory = memory
    }

    package var meshExtension: MeshExtension {
        let execution = HandlerKind.Execution.hosted(Handler(copier: self), activationsMax: Self.activationsMax) {
            path in
            var placement = ActorPlacement()
            if let node = Self.node(in: path), let own = try? Requirement(parsing: "name == \"\(node)\"") {
                placement.requires = own
            }
            return placement
        }
        let kind = HandlerKind(name: SystemPath.copy.rawValue, execution: execution, idleTimeout: .milliseconds(100))
        return MeshExtension(handlers: [kind])
    }

    private static func node(in path: ActorPath) -> String? { path.segments.dropFirst(4).first.map { String($0) } }

    /// The agent's definition, with nothing but its `copy_to` and what that needs to be read again.
    private func definition(of agent: String) -> JSONValue? {
        guard let json = self.service.engine.mesh.definition(named: AgentCatalog.key(of: agent))?.json,
            let store = json["spec"]?["memory"]?["copy_to"], store != .null
        else { return nil }
        return ["apiVersion": json["apiVersion"] ?? .null, "metadata": json["metadata"] ?? .null, "copy_to": store]
    }

    private static func store(in definition: JSONValue) throws -> CopyStore {
        struct Fields: Decodable {
            let store: CopyStore

            init(from decoder: any Decoder) throws {
                let fields = try FieldReader(decoder)
                for key in ["apiVersion", "metadata"] { _ = try fields.optional(key, as: JSONValue.self) }
                self.store = try fields.required("copy_to")
            }
        }
        return try Document(definition).decode(Fields.self).store
    }

    /// Returns the message for another node, if that one has the store.
    private func update(
        _ session: SessionPath, after change: SessionChange, on node: String?, _ state: inout ActorState
    )
        async throws -> [TurnAnswer.Sending]
    {
        let latest = self.definition(of: session.agent)
        let isOnNode = node != nil
        // A retry on the file's node follows a definition that has corrected the path.
        let current = !isOnNode ? latest : change.store ?? (latest?["copy_to"]?["node"]?.string == node ? latest : nil)
        // The write may succeed although it seems to fail.
        if let current { state[Key.store] = JSON.encode(current) }
        let conversation = try await Conversation(at: session.path, using: self.memory.actors)
        let isGone = conversation.gate.isCopied != true
        guard current != nil || isGone || isOnNode,
            let written = state[Key.store].flatMap({ try? JSON.decode(JSONValue.self, from: $0) })
        else { return [] }
        var sendings = [TurnAnswer.Sending]()
        var passed = change
        let store = try Self.store(in: written)
        if let node = store.node, !isOnNode {
            passed.store = written
            passed.failures = 0
            sendings = [TurnAnswer.Sending(to: session.copy(on: node), JSON.encode(passed))]
        } else {
            let copy = try await self.read(session, conversation, of: change.owner)
            try await self.hanging.write(to: written) { try await store.update(to: copy) }
        }
        if isGone { state[Key.store] = nil }
        return sendings
    }

    private func read(_ session: SessionPath, _ conversation: Conversation, of owner: String?) async throws
        -> SessionCopy
    {
        var copy = SessionCopy(agent: session.agent, owner: owner ?? "", session: session.name)
        func text(_ value: String?) -> JSONValue { value.map(JSONValue.string) ?? .null }
        // A deleted session's episodes may still be on their way out.
        guard conversation.gate.isCopied == true else { return copy }
        for exchange in try await conversation.exchanges(in: 0..<conversation.count) {
            for message in self.service.permissions.shown(exchange, of: session.agent) {
                copy.messages.append([
                    "position": .integer(copy.messages.count), "id": .string(message.place.id),
                    "run": text(message.run ?? exchange.run), "end_user": text(conversation.gate.user?.name),
                    "time": text(message.time.map(wallTime)), "role": .string(message.chat.role.rawValue),
                    "content": .string(message.chat.content),
                    "tool_calls": message.chat.toolCalls.map { JSONValue(encoding: $0) } ?? .null,
                    "tool_call_id": text(message.chat.toolCallID), "tool_name": text(message.chat.toolName),
                ])
            }
        }
        let episodes = try await self.memory.owned(by: owner).allEpisodes(of: session.agent, session: session.name)
        copy.episodes = episodes.reversed().enumerated().map { position, episode in
            [
                "position": .integer(position), "run": .string(episode.run), "end_user": text(episode.user),
                "time": .string(episode.time), "type": .string(episode.type), "input": .string(episode.input),
                "output": .string(episode.output), "tools": .array(episode.tools.map(JSONValue.string)),
            ]
        }
        return copy
    }

    private func report(_ error: any Error, of session: SessionPath, failures: Int) {
        Counter(label: "meshnode_session_copy_failures_total", dimensions: [("agent", session.agent)]).increment()
        let givesUp = failures >= Self.failuresMax
        guard givesUp || failures.nonzeroBitCount == 1 else { return }
        self.service.logger.warning(
            givesUp
                ? "a session's copy stays out of date until its next change" : "a session's copy will be tried again",
            metadata: ["agent": "\(session.agent)", "failures": "\(failures)", "reason": "\(plainText(of: error))"])
    }

    private struct Handler: SharedHandler {
        let copier: SessionCopier

        func handle(_ envelope: Envelope, path: ActorPath, state: inout ActorState) async throws(TurnFailure)
            -> TurnAnswer
        {
            let node = SessionCopier.node(in: path)
            guard var change = try? JSON.decode(SessionChange.self, from: envelope.message.body),
                let session = (try? ActorPath(change.session)).flatMap(SessionPath.init),
                node.map(session.copy(on:)) ?? session.copy == path
            else {
                throw .refused(
                    MeshError(.invalidArgument, "\(path) takes messages from its session only", accepted: .yes))
            }
            if change.failures > 0 { state[Key.retry] = nil }
            do {
                return TurnAnswer(
                    [], sendings: try await self.copier.update(session, after: change, on: node, &state))
            } catch {
                guard !Task.isCancelled else { throw .crashed("the node stopped the copy") }
                // By the next try, the state may have a newer store.
                change.failures += 1
                change.store = nil
                self.copier.report(error, of: session, failures: change.failures)
            }
            guard state[Key.retry] == nil, change.failures < SessionCopier.failuresMax else { return TurnAnswer([]) }
            state[Key.retry] = [1]
            var again = TurnAnswer.Sending(to: path, JSON.encode(change))
            again.start = .after(min(500 << UInt64(min(change.failures, 16)), SessionCopier.pauseMax.wholeMilliseconds))
            return TurnAnswer([], sendings: [again])
        }
    }
}
