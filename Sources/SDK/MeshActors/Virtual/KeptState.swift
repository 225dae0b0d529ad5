internal import FoundationEssentials

/// The state of a virtual actor between its turns.
struct KeptState<Actor: VirtualActor>: Sendable {
    private let value: Actor.State
    /// Set if the state contains instances of classes, or a text that its decoder tidies. Each turn then decodes its
    /// own, which no other turn can reach.
    private let json: Data?

    /// Keeps a state that was loaded, or the initial one.
    init(_ value: Actor.State) throws {
        self.value = value
        self.json = ReadBack.containsObjects(value) ? try JSONEncoder().encode(value) : nil
    }

    /// Keeps the result of a turn, if `json` decodes to it.
    init(_ value: Actor.State, storedAs json: Data, at path: String) throws(ActorError) {
        self.value = value
        self.json = try ReadBack.check(value, against: json, as: "the state", at: path) ? json : nil
    }

    func context(of actor: Actor, path: String, keys: [String], sender: String?) throws -> Actor.Context {
        let initial = self.json == nil ? actor.initialState : try Self(actor.initialState).copy()
        var context = Actor.Context(
            path: path, keys: keys, sender: sender, state: try self.copy(), initialState: initial)
        // The context does not see a change inside an object.
        if self.json != nil { context.effects.stateChange = .replaced }
        return context
    }

    private func copy() throws -> Actor.State {
        try self.json.map { try JSONDecoder().decode(Actor.State.self, from: $0) } ?? self.value
    }
}

extension ReadBack {
    /// The JSON of a virtual actor's message or reply, if it decodes to the same value.
    static func encode(_ value: some Encodable, as what: String, at path: String) throws -> Data {
        let json = try JSONEncoder().encode(value)
        _ = try self.check(value, against: json, as: what, at: path)
        return json
    }

    fileprivate static func check(_ value: some Encodable, against json: Data, as what: String, at path: String)
        throws(ActorError) -> Bool
    {
        do { return try self.check(value) { try JSONDecoder().decode($0, from: json) } } catch {
            throw ActorError(.invalidArgument, path: path, "\(error.message(about: what)); \(error.fix)")
        }
    }
}
