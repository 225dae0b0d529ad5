internal import MeshAPI
internal import MeshActors
internal import MeshCore

/// The stored keys of a typed actor as one turn reads them. Each field of the state is one key.
struct StoredState<Actor: TypedActor> {
    let value: Actor.State
    /// The fields of the initial state. Generated defaults may differ in each turn.
    let initial: JSONObject
    /// The fields of `value` before the turn, which may change the objects in it.
    private let before: JSONObject
    /// After the migration, with the generated defaults, and without the version.
    private let keys: JSONObject
    private let version: ExactJSON?
    private let isChangedByLoading: Bool
    /// The version is new, and `migrate` has changed no key.
    let isUnconverted: Bool

    /// Migrates the keys if an older version has stored them, and decodes them.
    ///
    /// `decoded` is what the previous turn has read back from these keys.
    init(_ stored: JSONObject, decoded: Actor.State? = nil, of actor: Actor, newerVersions: [String]) throws {
        var keys = stored
        let found = keys.removeValue(forKey: versionKey)
        let isNewer = found.map { newerVersions.contains($0.text) } ?? false
        let isMigrated = !stored.isEmpty && found != Self.ownVersion && !isNewer
        let unmigrated = keys
        if isMigrated { keys = try Self.migrate(keys, from: found?.text, by: actor) }
        self.isUnconverted =
            isMigrated && Self.ownVersion != nil && keys.count == unmigrated.count
            && keys.allSatisfy { $0.value.isIdentical(to: unmigrated[$0.key]) }
        self.version = isNewer ? found : Self.ownVersion ?? found
        self.initial = try fields(of: Actor.initialState)
        let decoded = isMigrated ? nil : decoded
        self.value = try decoded ?? decodeState(keys, over: self.initial, ofNewerVersion: isNewer ? found?.text : nil)
        self.before = try fields(of: self.value)
        let filled = decoded == nil ? Self.withGeneratedDefaults(keys, of: self.value, encodedAs: self.before) : nil
        self.keys = filled ?? keys
        self.isChangedByLoading = isMigrated || filled != nil
    }

    private static var ownVersion: ExactJSON? { Actor.version.isEmpty ? nil : .string(Actor.version) }

    /// All keys that are stored after a read. Nil unless there was a migration, or a default was generated.
    var loadedKeys: JSONObject? {
        guard self.isChangedByLoading else { return nil }
        var keys = self.keys
        keys[versionKey] = self.version
        return keys
    }

    /// A state that cannot be encoded differs too.
    func differs(from state: Actor.State) -> Bool {
        !ExactJSON.object(self.before).isIdentical(to: try? .object(fields(of: state)))
    }

    /// All keys that are stored after the turn, and what they decode to. It throws unless that equals `state`.
    func keys(after state: Actor.State, isDeleted: Bool) throws -> (keys: JSONObject, decoded: Actor.State?) {
        let (before, after) = (isDeleted ? self.initial : self.before, try fields(of: state))
        var keys = isDeleted ? [:] : self.keys
        var isChanged = false
        for (key, value) in after where !value.isIdentical(to: before[key]) {
            keys[key] = try keys[key]?.updated(from: before[key] ?? .null, to: value, at: key) ?? value
            isChanged = true
        }
        // An optional that is nil has no member. Without a stored null, it would get its initial value back.
        for (key, _) in before where after[key] == nil {
            (keys[key], isChanged) = (self.initial[key] == nil ? nil : .some(.null), true)
        }
        let isStored = isChanged || !keys.isEmpty
        for (key, value) in after where isStored && keys[key] == nil { keys[key] = value }
        // The same JSON does not prove the same state, since a property may be left out of it.
        let read: Actor.State = try decodeState(keys, over: self.initial)
        try readBack(state, as: "the state") { _ in read }
        guard isStored else { return ([:], nil) }
        keys[versionKey] = self.version
        return (keys, read)
    }

    /// Throws `unmigrated_state` if a watcher would misread the keys.
    ///
    /// `version` is null for a state without one, and nil if the node does not say.
    static func checkIsMigrated(_ stored: JSONObject, version: ExactJSON?, at path: String) throws {
        guard !stored.isEmpty, version ?? .null != self.ownVersion ?? .null else { return }
        if !Actor.migrates || version == nil {
            let known = try fields(of: decodeState(stored, over: fields(of: Actor.initialState)) as Actor.State)
            let hasUnknown = stored.contains {
                !reservedKeys.contains($0.key) && known[$0.key] == nil && $0.value != .null
            }
            guard hasUnknown, known.contains(where: { stored[$0.key] == nil }) else { return }
        }
        throw self.unmigrated(at: path, version: version)
    }

    private static func unmigrated(at path: String, version: ExactJSON?) -> AgentError {
        let found = version?.string.map { " (\($0))" } ?? ""
        let own = Actor.version.isEmpty ? "no version" : "version \(Actor.version)"
        return AgentError(
            "unmigrated_state", "\(path) has the state of another version\(found), and \(Actor.self) has \(own)",
            hint: "call any of its methods, which migrates it, or watch its path for the stored keys")
    }

    /// The state as a watcher or a listing shows it. With `code`, that of an older version passes through its migration.
    ///
    /// `versions` are those of the type, in the order in which the mesh first saw them. `isUnmigrated` is the node's flag.
    static func observed(
        _ stored: JSONObject, version: ExactJSON?, among versions: [ExactJSON], isUnmigrated: Bool, at path: String,
        migratedBy code: Actor?
    ) throws -> Actor.State {
        // A type without a version may stand for one that another program serves, and only that can migrate the state.
        if isUnmigrated, self.ownVersion == nil, !stored.isEmpty { throw self.unmigrated(at: path, version: version) }
        // Code that the mesh has not seen yet is newer than all that it has seen.
        let older = versions.prefix { $0 != self.ownVersion }
        guard let code, Actor.migrates, self.ownVersion != nil, let version, version == .null || older.contains(version)
        else {
            try self.checkIsMigrated(stored, version: version, at: path)
            return try decodeState(stored, over: fields(of: Actor.initialState)) as Actor.State
        }
        var keys = stored
        if !keys.isEmpty, version != .null { keys[versionKey] = version }
        return try StoredState(keys, of: code, newerVersions: []).value
    }

    /// The keys with all defaults, if another turn or another process might draw other ones.
    private static func withGeneratedDefaults(_ keys: JSONObject, of value: Actor.State, encodedAs read: JSONObject)
        -> JSONObject?
    {
        let stored = ExactJSON.object(keys)
        guard !stored.isIdentical(to: .object(read)) else { return nil }
        let filled = keys.isEmpty ? .object(read) : stored.filled(from: .object(read))
        guard !filled.isIdentical(to: stored) else { return nil }
        guard filled.generatedCount == stored.generatedCount, let redrawn = try? fields(of: Actor.initialState) else {
            return filled.object
        }
        if keys.isEmpty, filled.isIdentical(to: .object(redrawn)) { return nil }
        return isSame(value) { try decodeState(keys, over: redrawn) } ? nil : filled.object
    }

    private static func migrate(_ stored: JSONObject, from version: String?, by actor: Actor) throws -> JSONObject {
        let keys = stored.filter { !reservedKeys.contains($0.key) }
        let given = keys.dictionary.mapValues(JSONValue.init)
        var result = given
        try migrating { try actor.migrate(&result, from: version) }
        // What the migration has left alone keeps its digits and its order.
        let changed = result.filter { !$1.exact.isIdentical(to: given[$0]?.exact) }.mapValues(\.exact)
        let digits = Dictionary(grouping: ExactJSON.object(keys).numerals) { $0.double }
        return keys.filter { result[$0.key] != nil }
            .merging(try JSONObject(changed).mapValues { try $0.restoring(digits) }) { $1 }
    }
}

/// Turns a refusal into a fault, since the message is not to blame.
private func migrating(_ migration: () throws -> Void) throws {
    do { try migration() } catch let refusal as ActorRefusal {
        throw AgentError(refusal.code, refusal.message, hint: refusal.hint)
    }
}

extension ExactJSON {
    /// The value of a row after its migration.
    func migrated(by migrate: (inout JSONValue) throws -> Void) throws -> ExactJSON {
        let given = JSONValue(self)
        var result = given
        try migrating { try migrate(&result) }
        if result.exact.isIdentical(to: given.exact) { return self }
        return try result.exact.restoring(Dictionary(grouping: self.numerals) { $0.double })
    }

    /// The numbers that a `JSONValue` holds as a `Double`.
    fileprivate var numerals: [JSONNumber] {
        if case .numeral(let number) = self, self.integer == nil { return [number] }
        return (self.array ?? self.object?.values ?? []).flatMap(\.numerals)
    }

    /// Gives the numbers that a migration has moved their stored digits again, such as those of a `Decimal`.
    fileprivate func restoring(_ digits: [Double: [JSONNumber]]) throws -> ExactJSON {
        switch self {
        case .array(let elements): return .array(try elements.map { try $0.restoring(digits) })
        case .object(let members): return .object(try members.mapValues { try $0.restoring(digits) })
        case .number(let value):
            guard let stored = digits[value] else { return self }
            guard Set(try stored.map { try canonicalJSON(Array($0.text.utf8)) }).count == 1 else {
                throw AgentError(
                    "invalid_state", "migrate has moved a number that a Double cannot tell from another stored one",
                    hint: "leave its key as it is, and read it in the state's init(from:)")
            }
            return .numeral(stored[0])
        default: return self
        }
    }
}
