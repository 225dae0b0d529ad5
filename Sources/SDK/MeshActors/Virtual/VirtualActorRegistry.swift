internal import FoundationEssentials
internal import Synchronization

/// Runs virtual actors in this process: it activates them on demand, stores their states and deactivates idle ones.
///
/// ```swift
/// let registry = try VirtualActorRegistry(system: system, actors: [Cart()])
/// let count = try await registry.actor(Cart.self, "ann").ask("tea")
/// ```
///
/// Messages and timers are kept in memory, and end with the system. On a mesh they are durable too.
public final class VirtualActorRegistry: Sendable {
    struct Address: Sendable {
        let actor: any VirtualActor
        let path: String
        let keys: [String]
    }

    private struct State {
        /// The latest activation of each path.
        var cells: [String: Cell] = [:]
        var timers: [String: [TimerName: (schedule: Effects.Timer, serial: Int, alarm: Alarms.ID)]] = [:]
        var lastSerial = 0
    }

    let store: any VirtualActorStore
    let idleTimeout: Duration
    private let onDeactivate: @Sendable (String) async -> Void
    private let definitions: [(pattern: PathPattern, actor: any VirtualActor)]
    private let parent: Cell
    private let state = Mutex(State())

    /// Creates a registry.
    ///
    /// - Parameters:
    ///   - system: Provides the logger, middleware and dead letters. Its shutdown ends the registry.
    ///   - actors: One value for each type. No path may match two of their patterns.
    ///   - store: Keeps the states.
    ///   - idleTimeout: How long an actor stays in memory without a message.
    ///   - onDeactivate: Gets the path of each actor that leaves memory.
    public init(
        system: ActorSystem, actors: [any VirtualActor], store: any VirtualActorStore = InMemoryActorStore(),
        idleTimeout: Duration = .seconds(300), onDeactivate: @escaping @Sendable (String) async -> Void = { _ in }
    ) throws(ActorError) {
        var definitions: [(pattern: PathPattern, actor: any VirtualActor)] = []
        for actor in actors {
            let pattern = try PathPattern(type(of: actor).path)
            if let other = definitions.first(where: { $0.pattern.overlaps(pattern) })?.actor {
                throw ActorError(
                    .duplicateName, path: type(of: actor).path,
                    "\(type(of: actor)) and \(type(of: other)) match the same paths; change one pattern")
            }
            definitions.append((pattern, actor))
        }
        self.definitions = definitions
        self.store = store
        self.idleTimeout = idleTimeout
        self.onDeactivate = onDeactivate
        self.parent = try system.root.add(
            system.root.environment.generateName(), path: system.root.path, nil, mailbox: .bounded(0))
        // A failed turn has changed nothing, so there is nothing to restart.
        self.parent.adopt(supervision: .oneForOne { _ in .resume }, idleTimeout: nil)
    }

    /// Returns the actor of `type` with one key for each placeholder of its pattern.
    public func actor<Actor: VirtualActor>(
        _ type: Actor.Type, _ keys: String...
    ) throws(ActorError) -> VirtualActorRef<Actor> {
        guard let (pattern, actor) = self.definitions.first(where: { $0.actor is Actor }) else {
            throw ActorError(.notFound, path: Actor.path, "\(type) is not among the registry's actors")
        }
        return VirtualActorRef(
            registry: self, address: Address(actor: actor, path: try pattern.path(for: keys), keys: keys))
    }

    /// The paths of the actors that are in memory, sorted.
    public var activePaths: [String] {
        self.state.withLock { $0.cells }.filter(\.value.isAlive).keys.sorted()
    }

    /// Returns the paths that are active or have a stored state, sorted.
    public func knownPaths() async throws -> [String] {
        Set(try await self.store.paths()).union(self.activePaths).sorted()
    }

    /// Deactivates all actors, each after its waiting messages.
    public func deactivateAll() async {
        let cells = self.parent.children
        for cell in cells { cell.requestStop(draining: true) }
        for cell in cells { await cell.stop(draining: true) }
    }

    func activeCell(at path: String) -> Cell? {
        self.state.withLock { $0.cells[path] }.flatMap { $0.isAlive ? $0 : nil }
    }

    /// Returns the path's activation. If that is stopping, a new one takes messages at once and starts after it.
    func cell(for address: Address) throws(ActorError) -> Cell {
        try self.state.withLock { state throws(ActorError) in
            let previous = state.cells[address.path]
            if let previous, previous.isAlive { return previous }
            let cell = try self.parent.add(
                self.parent.environment.generateName(), path: address.path,
                address.actor.instance(at: address, in: self, after: previous?.termination()),
                mailbox: .bounded(type(of: address.actor).mailboxLimit))
            state.cells[address.path] = cell
            return cell
        }
    }

    func deactivated(_ cell: Cell) async {
        self.state.withLock { if $0.cells[cell.path] === cell { $0.cells[cell.path] = nil } }
        await self.onDeactivate(cell.path)
    }

    func tell(_ message: any Sendable, to address: Address, timeout: Duration = .seconds(30)) async throws {
        while true {
            let cell = try self.cell(for: address)
            let posting = try cell.post(message)
            if case .stopped = posting { continue }
            return try await cell.complete(posting, of: message, timeout: timeout)
        }
    }

    /// Delivers a message of a committed turn. It passes through JSON, as on a mesh.
    func send(_ message: Effects.Message, json: Data, from sender: Address) async {
        if let delay = message.delay {
            let due = Effects.Message(path: message.path, body: message.body, delay: nil)
            _ = Alarms.shared.set(after: delay) { Task.detached { await self.send(due, json: json, from: sender) } }
            return
        }
        do {
            let (address, body) = try self.resolve(message, json: json)
            try await self.tell(body, to: address)
        } catch {
            // The sender may be the current turn, which must not wait for its own mailbox.
            _ = try? self.cell(for: sender).offer(Notice.sendFailed("\(error)"))
        }
    }

    private func resolve(_ message: Effects.Message, json: Data) throws -> (Address, any Sendable) {
        var failure = ActorError(.notFound, path: message.path, "no registered actor matches this path")
        for (pattern, actor) in self.definitions {
            guard let keys = pattern.keys(of: message.path), let path = try? pattern.path(for: keys) else { continue }
            do {
                return (Address(actor: actor, path: path, keys: keys), try actor.message(from: json))
            } catch {
                failure = ActorError(.wrongType, path: path, "the actor cannot decode the message", cause: error)
            }
        }
        throw self.parent.bury(message.body, from: Turn.current?.cell, failure)
    }

    func setTimer(_ name: TimerName, _ timer: Effects.Timer, of address: Address) {
        self.state.withLock { state in
            Alarms.shared.cancel(state.timers[address.path]?.removeValue(forKey: name)?.alarm)
            switch timer {
            case .after(let delay), .every(let delay):
                state.lastSerial += 1
                let notice = Notice.timer(name.text, serial: state.lastSerial)
                let alarm = Alarms.shared.set(after: delay) {
                    Task.detached { try? await self.tell(notice, to: address, timeout: Alarms.longestDelay) }
                }
                state.timers[address.path, default: [:]][name] = (timer, state.lastSerial, alarm)
            case .canceled: if state.timers[address.path]?.isEmpty == true { state.timers[address.path] = nil }
            }
        }
    }

    /// Returns false if the timer was canceled or replaced after it fired. Otherwise it is removed or set again.
    func takeTimer(_ name: TimerName, serial: Int, of address: Address) -> Bool {
        guard let timer = self.state.withLock({ $0.timers[address.path]?[name] }), timer.serial == serial else {
            return false
        }
        if case .every = timer.schedule {
            self.setTimer(name, timer.schedule, of: address)
        } else {
            self.setTimer(name, .canceled, of: address)
        }
        return true
    }
}
