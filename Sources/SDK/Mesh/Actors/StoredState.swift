internal import MeshAPI
internal import MeshActors

/// The stored keys of a typed actor as one turn reads them. Each field of the state is one key.
struct StoredState<Actor: TypedActor> {
    private static var versionKey: String { "$version" }

    let value: Actor.State
    /// After the migration, and without the version.
    private let keys: JSONObject
    private let version: ExactJSON?
    private let isMigrated: Bool

    /// Migrates the keys if an older version has stored them, and decodes them.
    init(_ stored: JSONObject, of actor: Actor, newerVersions: [String]) throws {
        var keys = stored
        let found = keys.removeValue(forKey: Self.versionKey)
        let own = Actor.version.isEmpty ? nil : ExactJSON.string(Actor.version)
        let isNewer = found.map { newerVersions.contains($0.text) } ?? false
        self.isMigrated = !stored.isEmpty && found != own && !isNewer
        if self.isMigrated { keys = try Self.migrate(keys, from: found?.text, by: actor) }
        self.keys = keys
        self.version = isNewer ? found : own ?? found
        self.value = try decodeState(keys, over: Actor.initialState, ofNewerVersion: isNewer ? found?.text : nil)
    }

    /// All keys that are stored after the migration alone. Nil if there was none.
    var migratedKeys: JSONObject? {
        guard self.isMigrated else { return nil }
        var keys = self.keys
        keys[Self.versionKey] = self.version
        return keys
    }

    /// A state that cannot be encoded differs too.
    func differs(from state: Actor.State) throws -> Bool {
        try !ExactJSON.object(fields(of: self.value)).hasSameBytes(as: try? .object(fields(of: state)))
    }

    /// All keys that are stored after the turn.
    func keys(after state: Actor.State, isDeleted: Bool) throws -> JSONObject {
        let (initial, after) = (try fields(of: Actor.initialState), try fields(of: state))
        let before = isDeleted ? initial : try fields(of: self.value)
        var keys = isDeleted ? [:] : self.keys
        // An unchanged field keeps its stored form, which may have members that only a newer version knows.
        var isChanged = false
        for (key, value) in after where !value.hasSameBytes(as: before[key]) { (keys[key], isChanged) = (value, true) }
        // An optional that is nil has no member. Without a stored null, it would get its initial value back.
        for (key, _) in before where after[key] == nil {
            (keys[key], isChanged) = (initial[key] == nil ? nil : .some(.null), true)
        }
        guard isChanged || !keys.isEmpty else { return [:] }
        for (key, value) in after where keys[key] == nil { keys[key] = value }
        if isChanged { _ = try decodeState(keys, over: Actor.initialState) }
        keys[Self.versionKey] = self.version
        return keys
    }

    private static func migrate(_ keys: JSONObject, from version: String?, by actor: Actor) throws -> JSONObject {
        let given = keys.dictionary.mapValues(JSONValue.init)
        var result = given
        do { try actor.migrate(&result, from: version) } catch let refusal as ActorRefusal {
            // The message is not to blame.
            throw AgentError(refusal.code, refusal.message, hint: refusal.hint)
        }
        // What the migration has left alone keeps its digits and its order.
        let changed = result.filter { !$1.exact.hasSameBytes(as: given[$0]?.exact) }.mapValues(\.exact)
        return keys.filter { result[$0.key] != nil }.merging(JSONObject(changed)) { $1 }
    }
}

/// The members of a state's JSON.
func fields(of state: some Encodable) throws(AgentError) -> JSONObject {
    guard let fields = try ExactJSON(state, as: "the state").object else {
        throw AgentError(
            "invalid_state", "\(type(of: state)) is not encoded as an object", hint: "make the state a struct")
    }
    return fields
}

/// Decodes stored keys. `initial` supplies the fields that are not stored.
func decodeState<State: Codable>(
    _ keys: JSONObject, over initial: State, ofNewerVersion newer: String? = nil
) throws(AgentError) -> State {
    let json = ExactJSON.object(try fields(of: initial).merging(keys) { $1 })
    do { return try convert(json, code: .invalidValue, as: "the state") } catch {
        let fix = newer.map { "the newer version \($0) has stored it; deploy that version again" }
        throw AgentError(
            "invalid_state", error.message,
            hint: "\(fix ?? "convert it in migrate"), or repair the state with 'meshnode state set'")
    }
}

extension ExactJSON {
    /// `==` would take two spellings of `é` for one text.
    func hasSameBytes(as other: ExactJSON?) -> Bool { other.map { JSON.encode($0) } == JSON.encode(self) }
}
