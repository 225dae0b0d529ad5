package import MeshAPI
package import MeshCapabilities
package import MeshCore
internal import MeshMailboxes
package import MeshPlacement
internal import Synchronization

/// A mesh of one node that keeps everything in memory. Ephemeral runs and tests use it.
///
/// Turns are atomic, and messages between two actors arrive once and in order, as on the real mesh. Nothing is stored.
package final class InMemoryMesh: PartitionedMesh {
    private struct Letter: Sendable {
        var path: ActorPath
        var envelope: Envelope
    }

    private struct State {
        var kinds: [Substring: HandlerKind] = [:]
        var services: [String: any MeshService] = [:]
        var actors: [ActorPath: ActorState] = [:]
        var partitionKeys: [String: [UInt8]] = [:]
        var letters: [Letter] = []
        /// Hosted actors that are in a turn.
        var busy: Set<ActorPath> = []
        /// Timers by path and name, and hosted turns and delayed messages by a number.
        var tasks: [String: Task<Void, Never>] = [:]
        var random: RandomSource
        var lastNumber = 0
    }

    package let localNode: NodeID
    package let isDraining = false
    package let isDurable = false
    package let meshVersion = MeshVersion.current
    package let placement = Placement(cluster: ClusterID(high: 0, low: 0), partitions: 1)
    package let leaderships = [Partition(index: 0): UInt64(1)]
    private let name: String
    private let definitions: @Sendable (String) -> ActorDefinition?
    private let state: Mutex<State>
    /// Held from a turn until its notices are delivered, which keeps them in the order of their turns.
    private let order = Mutex(())
    private let wakes = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    /// `seed` decides the order in which the messages of different senders are delivered.
    package init(
        node: NodeID, name: String, seed: UInt64 = 0, definitions: @escaping @Sendable (String) -> ActorDefinition?
    ) {
        self.localNode = node
        self.name = name
        self.definitions = definitions
        self.state = Mutex(State(random: RandomSource(seed: seed)))
    }

    /// Delivers messages while `body` runs, and then cancels all turns and timers.
    package func running<Result>(_ installed: MeshExtension, _ body: () async throws -> Result) async rethrows -> Result
    {
        self.state.withLock { state in
            for kind in installed.handlers { state.kinds[kind.name[...]] = kind }
            for service in installed.services { state.services[service.name] = service }
        }
        let delivery = Task {
            for await _ in self.wakes.stream {
                while self.order.withLock({ _ in self.deliverNext() }) { await Task.yield() }
            }
        }
        defer {
            delivery.cancel()
            let ended = self.state.withLock { state in
                defer { state = State(random: state.random) }
                return state
            }
            for task in ended.tasks.values { task.cancel() }
        }
        return try await body()
    }

    /// The actors that have state, and whether any message is still on its way.
    var contents: (actors: [ActorPath: ActorState], partitionKeys: [String: [UInt8]], isBusy: Bool) {
        self.state.withLock { ($0.actors, $0.partitionKeys, !$0.letters.isEmpty || !$0.busy.isEmpty) }
    }

    package var members: [NodeID] { [self.localNode] }
    package func name(of node: NodeID) -> String { self.name }
    package func awaitMesh() {}
    package func leads(actor path: ActorPath) -> Bool { true }
    package func definition(named name: String) -> ActorDefinition? { self.definitions(name) }
    package func definitions(ofKind kind: String) -> [ActorDefinition] { [] }
    package func hosts(for path: ActorPath, _ placement: ActorPlacement) -> [NodeID] { [self.localNode] }

    package func entries(prefix: String, from start: String, limit: Int, in partition: Partition) -> [StorageEntry] {
        self.state.withLock { $0.partitionKeys }.filter { $0.key.hasPrefix(prefix) && $0.key >= start }
            .sorted { $0.key < $1.key }.prefix(limit).map { StorageEntry(key: Array($0.key.utf8), value: $0.value) }
    }

    /// Only inline actors can be called. As in a partition, a call comes after the messages that wait for the actor.
    package func call(_ message: OutgoingMessage) async throws -> MessageReply {
        try Task.checkCancellation()
        let envelope = Envelope(Message(id: MessageID(high: 0, low: 0), body: message.body), kind: .ask)
        return try self.order.withLock { _ in
            while self.deliverNext(to: message.path) {}
            let (answer, services) = try self.state.withLock { state in
                (try self.inlineTurn(Letter(path: message.path, envelope: envelope), &state), state.services)
            }
            self.publish(answer, to: services)
            return MessageReply(id: "", body: answer.reply)
        }
    }

    package func request(_ body: [UInt8], of service: String, on node: NodeID, timeout: Duration) async throws
        -> [UInt8]
    {
        guard let service = self.state.withLock({ $0.services[service] }) else { throw CancellationError() }
        return await service.answer(body)
    }

    private func deliverNext(to wanted: ActorPath? = nil) -> Bool {
        let delivered = self.state.withLock { state -> (TurnAnswer?, [String: any MeshService])? in
            let ready = state.letters.indices.filter {
                let path = state.letters[$0].path
                return path == wanted ?? path && !state.busy.contains(path)
            }
            guard let any = ready.randomElement(using: &state.random) else { return nil }
            let path = state.letters[any].path
            let sender = state.letters[any].envelope.message.sender
            let index = state.letters.firstIndex { $0.path == path && $0.envelope.message.sender == sender } ?? any
            let letter = state.letters.remove(at: index)
            guard case .hosted(let handlers, _, _) = Self.kind(of: path, in: state)?.execution else {
                return (try? self.inlineTurn(letter, &state), state.services)
            }
            state.busy.insert(path)
            self.spawn(&state) { await self.hostedTurn(letter, by: handlers) }
            return (nil, [:])
        }
        if case (let answer?, let services)? = delivered { self.publish(answer, to: services) }
        return delivered != nil
    }

    private static func kind(of path: ActorPath, in state: State) -> HandlerKind? {
        path.segments.dropFirst().first.flatMap { state.kinds[$0] }
    }

    private func inlineTurn(_ letter: Letter, _ state: inout State) throws -> TurnAnswer {
        guard case .inline(let actor) = Self.kind(of: letter.path, in: state)?.execution else {
            throw MeshError(.notFound, "there is no inline actor at \(letter.path)")
        }
        var values = state.actors[letter.path] ?? ActorState()
        let answer = try actor.turn(letter.envelope, path: letter.path, at: wallClock(), state: &values)
        _ = values.takeChanges()
        state.actors[letter.path] = values.isEmpty ? nil : values
        for change in answer.partitionChanges {
            state.partitionKeys[String(decoding: change.partitionKey ?? [], as: UTF8.self)] = change.value
        }
        for sending in answer.sendings {
            let message = Message(
                id: MessageID(using: &state.random), sender: letter.path.description, body: sending.body)
            let envelope = Envelope(
                message, kind: sending.asks ? .ask : .tell, replyTo: letter.path, reference: sending.reference)
            self.post(Letter(path: sending.path, envelope: envelope), sending.start, &state)
        }
        for timer in answer.timers {
            let key = "\(letter.path) \(timer.name)"
            state.tasks.removeValue(forKey: key)?.cancel()
            guard case .once(let when) = timer.rhythm else { continue }
            let message = Message(id: MessageID(using: &state.random), sender: timer.name, body: timer.body)
            self.post(Letter(path: letter.path, envelope: Envelope(message, kind: .timer)), when, as: key, &state)
        }
        return answer
    }

    /// Hosted actors have no state here, and their turns send nothing but the answer.
    private func hostedTurn(_ letter: Letter, by handlers: any ActorHandlers) async {
        guard let pattern = try? PathPattern(letter.path.description) else { return }
        let definition = ActorDefinition(name: "", path: pattern, handler: .named(kind: "", spec: []), source: "")
        var answer: TurnAnswer?
        try? await handlers.withHandler(for: letter.path, definition: definition) { handler in
            var values = ActorState()
            answer = try? await handler.handle(letter.envelope, path: letter.path, state: &values)
        }
        self.state.withLock { state in
            guard state.busy.remove(letter.path) != nil, let asker = letter.envelope.replyTo else { return }
            let message = Message(
                id: MessageID(using: &state.random), sender: letter.path.description, body: answer?.reply ?? [])
            let envelope = Envelope(
                message, kind: answer == nil ? .failure : .reply, reference: letter.envelope.reference)
            self.post(Letter(path: asker, envelope: envelope), nil, &state)
        }
    }

    private func post(_ letter: Letter, _ when: TurnAnswer.When?, as key: String? = nil, _ state: inout State) {
        let delay: UInt64
        switch when {
        case nil:
            state.letters.append(letter)
            self.wakes.continuation.yield()
            return
        case .after(let milliseconds): delay = milliseconds
        case .at(let time): delay = time - min(time, wallClock())
        }
        // A canceled sleep stays allocated until it is due, so a long one is made of short ones.
        let due = ContinuousClock.now + .milliseconds(delay)
        self.spawn(as: key, &state) {
            while ContinuousClock.now < due {
                guard (try? await Task.sleep(until: min(due, .now + .seconds(10)))) != nil else { return }
            }
            self.state.withLock { if !Task.isCancelled { self.post(letter, nil, &$0) } }
        }
    }

    private func spawn(as key: String? = nil, _ state: inout State, _ body: @escaping @Sendable () async -> Void) {
        state.lastNumber += 1
        state.tasks[key ?? String(state.lastNumber)] = Task { await body() }
    }

    private func publish(_ answer: TurnAnswer, to services: [String: any MeshService]) {
        for notice in answer.notices { services[notice.service]?.receive(notice: notice.body) }
    }
}
