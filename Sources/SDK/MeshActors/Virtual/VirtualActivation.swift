internal import FoundationEssentials

/// The in-process actor that executes the turns of one path of a virtual actor.
private struct VirtualActivation<Actor: VirtualActor>: ActorBehavior {
    let actor: Actor
    let address: VirtualActorRegistry.Address
    let registry: VirtualActorRegistry
    /// Resolved when the path's previous activation has ended.
    let predecessor: Promise?
    /// Loaded by the first turn, so that the caller gets an error of the store.
    var state: KeptState<Actor>?

    var stopPolicy: StopPolicy<any Sendable> { .afterIdle(self.registry.idleTimeout) }

    func started(context: Context) async { await self.predecessor?.result() }
    func stopped(context: Context) async { await self.registry.deactivated(context.turn.cell) }

    mutating func receive(_ input: any Sendable, context: Context) async throws -> any Sendable {
        let path = self.address.path
        let store = self.registry.store
        if case .timer(let name, let serial) = input as? Notice {
            let name = try TimerName(name, at: path)
            guard self.registry.takeTimer(name, serial: serial, of: self.address) else { return () }
        }
        var turn = try await self.load().context(
            of: self.actor, path: path, keys: self.address.keys, sender: context.sender)
        defer { turn.lifetime.end() }
        var reply: any Sendable = ()
        if let notice = input as? Notice {
            try await self.actor.handle(notice, context: &turn)
        } else {
            reply = try await self.actor.receive(try cast(input, at: path), context: &turn)
        }

        let messages = try turn.effects.messages.map {
            ($0, try ReadBack.encode($0.body, as: "the message to \($0.path)", at: path))
        }
        if let change = turn.effects.stateChange {
            let json = change == .deleted ? nil : try JSONEncoder().encode(turn.state)
            let state =
                try json.map { try KeptState<Actor>(turn.state, storedAs: $0, at: path) } ?? KeptState(turn.state)
            // A save that throws may still have happened, so the next turn loads again.
            self.state = nil
            try await store.save(json.map(Array.init), at: path)
            self.state = state
        }
        for (name, timer) in turn.effects.timers { self.registry.setTimer(name, timer, of: self.address) }
        for (message, json) in messages { await self.registry.send(message, json: json, from: self.address) }
        return reply
    }

    private mutating func load() async throws -> KeptState<Actor> {
        if let state = self.state { return state }
        let stored = try await self.registry.store.load(self.address.path)
        let state = try KeptState<Actor>(
            stored.map { try JSONDecoder().decode(Actor.State.self, from: Data($0)) } ?? self.actor.initialState)
        self.state = state
        return state
    }
}

extension VirtualActor {
    func instance(
        at address: VirtualActorRegistry.Address, in registry: VirtualActorRegistry, after predecessor: Promise?
    ) -> Instance {
        .of { VirtualActivation(actor: self, address: address, registry: registry, predecessor: predecessor) }
    }

    func message(from json: Data) throws -> any Sendable { try JSONDecoder().decode(Message.self, from: json) }
}
