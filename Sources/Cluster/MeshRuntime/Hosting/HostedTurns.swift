internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement
internal import MeshRaft
internal import Synchronization

/// The programs of this node that run actors' turns. What they are for and when they end `Residences` decides; this performs
/// it, under one lock, and `HostedTurns+Living.swift` has the tasks in which programs live.
final class HostedTurns: Sendable {
    typealias Key = Residences.Key

    /// A program or a handler that needs a task.
    struct Start: Sendable {
        var key: Key
        var definition: ActorDefinition
        var handlers: any ActorHandlers
    }

    struct State: Sendable {
        var residences: Residences
        var runners: [Key: any TurnRunner] = [:]
        var commands: [Key: [TurnCommand]] = [:]
        /// Tasks that wait for a command.
        var sleepers: [Key: CheckedContinuation<Void, Never>] = [:]
        /// Programs that were told to end, and the tasks that wait for that.
        var ending: Set<Key> = []
        var watchers: [Key: CheckedContinuation<Void, Never>] = [:]
        /// How many failed starts were logged in the current period, and when that ends.
        var warnings = (count: 0, until: Instant(nanoseconds: 0))
    }

    /// What must be done outside of the lock.
    private enum Errand: Sendable {
        case tell(HostFrame, GroupID, to: NodeID)
        case start(Key)
        case advance(any TurnRunner)
    }

    let state: Mutex<State>
    let kinds: RegisteredKinds
    let handlers: any ActorHandlers
    let configuration: RuntimeConfiguration
    let observer = TurnObserver()
    let logger: Logger
    let clock: @Sendable () -> Moment
    /// To the leader of a group, on whichever node.
    private let tell: @Sendable (HostFrame, GroupID, NodeID) -> Void
    let starts: AsyncStream<Start>
    private let newStarts: AsyncStream<Start>.Continuation
    /// Signals that `Residences.isLineDue` holds.
    private let lineAlarm = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingOldest(1))

    init(
        host: Host, kinds: RegisteredKinds, handlers: any ActorHandlers, configuration: RuntimeConfiguration,
        logger: Logger, clock: @escaping @Sendable () -> Moment,
        tell: @escaping @Sendable (HostFrame, GroupID, NodeID) -> Void
    ) {
        self.state = Mutex(State(residences: Residences(host: host, configuration: configuration)))
        self.kinds = kinds
        self.handlers = handlers
        self.configuration = configuration
        self.logger = logger
        self.clock = clock
        self.tell = tell
        // Bounded by the number of places, which are taken before a key goes in.
        (self.starts, self.newStarts) = AsyncStream.makeStream()
    }

    /// Programs that run or start.
    var count: Int { self.state.withLock { $0.residences.count } }
    /// A turn is under way.
    var isBusy: Bool { self.state.withLock { $0.residences.isBusy } || self.kinds.installed.workInProgress > 0 }

    func step(_ input: Residences.Input, of key: Key) {
        // The next program of this actor shall not find what was meant for the one before.
        if case .ended = input {
            self.state.withLock { state in
                state.runners[key] = nil
                state.commands[key] = nil
                state.ending.remove(key)
            }
        }
        self.change { $0.step(input, of: key, at: self.clock().now, into: &$1) }
    }

    private func change(_ body: (inout Residences, inout [Residences.Effect]) -> Void) {
        let (errands, isLineDue) = self.state.withLock { state in
            var effects: [Residences.Effect] = []
            body(&state.residences, &effects)
            let errands = self.perform(effects, &state)
            return (errands, state.residences.isLineDue)
        }
        if isLineDue { self.lineAlarm.continuation.yield() }
        for errand in errands {
            switch errand {
            case .tell(let frame, let group, let lead): self.tell(frame, group, lead)
            case .start(let key): self.start(key)
            case .advance(let runner): runner.advance()
            }
        }
    }

    private func perform(_ effects: [Residences.Effect], _ state: inout State) -> [Errand] {
        effects.compactMap { effect in
            switch effect {
            case .start(let key): .start(key)
            case .turn(let key, let order, let values):
                Self.command(.run(self.observer.begin(order), order.state == nil ? nil : values), key, &state)
            case .turnAhead(let key, let order): Self.command(.run(self.observer.begin(order), nil), key, &state)
            case .page(let key, let page): Self.command(.page(page), key, &state)
            case .end(let key): Self.command(.end, key, &state)
            case .tell(let frame, let group, let lead): .tell(frame, group, to: lead)
            }
        }
    }

    private static func command(_ command: TurnCommand, _ key: Key, _ state: inout State) -> Errand? {
        if let runner = state.runners[key] {
            runner.add(command)
            return .advance(runner)
        }
        if case .end = command {
            state.commands[key] = nil
            state.ending.insert(key)
            state.watchers.removeValue(forKey: key)?.resume()
        }
        state.commands[key, default: []].append(command)
        state.sleepers.removeValue(forKey: key)?.resume()
        return nil
    }

    private func start(_ key: Key) {
        do {
            let (definition, pool) = try self.kinds.hosting(of: key.path)
            var start = Start(key: key, definition: definition, handlers: self.handlers)
            if case .relayed(let runners, _) = pool { return try self.start(key, definition, by: runners) }
            if case .hosted(let handlers, _, _) = pool { start.handlers = handlers }
            self.newStarts.yield(start)
        } catch let error as MeshError {
            self.ended(key, HandlerStartError(error.message, hint: error.hint))
        } catch {
            self.ended(key, error as? HandlerStartError ?? HandlerStartError("\(error)"))
        }
    }

    /// One timer for all parked actors. It stands still while every program is in a turn.
    func serveLine() async {
        for await _ in self.lineAlarm.stream {
            guard (try? await Task.sleep(for: Residences.evictableAfter)) != nil else { return }
            self.change { $0.serveLine(at: self.clock().now, into: &$1) }
        }
    }

    /// What could not be started may be able to now.
    func definitionsChanged() { self.state.withLock { $0.residences.definitionsChanged() } }

    /// This node is drained, or is about to leave or stop.
    var isDraining: Bool { self.state.withLock { $0.residences.isDraining(at: self.clock().now) } }

    /// Each call with `true` is followed by one with `false` if the node stays after all.
    func setLeaving(_ isLeaving: Bool) { self.state.withLock { $0.residences.departures += isLeaving ? 1 : -1 } }

    /// Returns whether every pool is within the limit now.
    func evictPooled(beyond limit: Int) -> Bool {
        var fits = true
        self.change { fits = $0.evictPooled(beyond: limit, at: self.clock().now, into: &$1) }
        return fits
    }

    /// Begins nothing more for anybody; turns that are under way may end.
    func retire() { self.change { $0.retire(into: &$1) } }

    /// Sends away the actors that were placed here, each after its turn. Returns how many are left.
    @discardableResult
    func drain() -> Int {
        self.change { $0.drain(at: self.clock().now, into: &$1) }
        return self.state.withLock { $0.residences.mobileCount } + self.kinds.installed.workInProgress
    }

    func close() {
        self.change { $0.close(into: &$1) }
        self.newStarts.finish()
    }
}
