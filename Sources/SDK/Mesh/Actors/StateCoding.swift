internal import MeshAPI
internal import MeshActors

/// The stored key that names the version of the code that has migrated the state.
let versionKey = "$version"
/// The stored keys that belong to the SDKs, and are no fields.
let reservedKeys = [versionKey, "$exact"]

/// The members of a state's JSON.
func fields(of state: some Encodable) throws(AgentError) -> JSONObject {
    guard let fields = try ExactJSON(unchecked: state, as: "the state").object else {
        throw AgentError(
            "invalid_state", "\(type(of: state)) is not encoded as an object", hint: "make the state a struct")
    }
    return fields
}

/// Decodes stored keys. The fields of the initial state supply those that are not stored, also in nested structs.
func decodeState<State: Codable>(
    _ stored: JSONObject, over initial: JSONObject, ofNewerVersion newer: String? = nil
) throws(AgentError) -> State {
    let keys = stored.filter { !reservedKeys.contains($0.key) }
    var defaults = initial.filter { keys[$0.key] == nil }
    // A default must not hide a former key that `init(from:)` falls back to. Such a key shows when it is garbled.
    if !defaults.isEmpty, keys.contains(where: { initial[$0.key] == nil }),
        let state: State = try? decode(keys, fillingFrom: initial), let own = try? fields(of: state)
    {
        let garbled = keys.merging(keys.filter { own[$0.key] == nil && $0.value != .null }) { _, _ in [[.null]] }
        if !isSame(state, as: { try decode(garbled, fillingFrom: initial) }) {
            defaults = defaults.filter { own[$0.key] == nil }
        }
    }
    do { return try decode(defaults.merging(keys) { $1 }, fillingFrom: initial) } catch {
        let fix = newer.map { "the newer version \($0) has stored it; deploy that version again" }
        throw AgentError(
            "invalid_state", error.message,
            hint: "\(fix ?? "convert it in migrate"), or repair the state with 'meshnode state set'")
    }
}

/// Whether `other` succeeds, and gives the same state.
func isSame<State: Codable>(_ state: State, as other: () throws -> State) -> Bool {
    (try? ReadBack.check(state) { _ in try other() }) != nil
}

private func decode<State: Decodable>(_ keys: JSONObject, fillingFrom initial: JSONObject) throws(AgentError) -> State {
    var json = ExactJSON.object(keys)
    while true {
        do { return try JSON.decode(from: JSON.encode(json)) } catch {
            guard case DecodingError.keyNotFound(let key, let context) = error,
                let filled = json.adding((context.codingPath + [key]).map(\.stringValue)[...], from: .object(initial))
            else { return try convert(json, code: .invalidValue, as: "the state") }
            json = filled
        }
    }
}

extension ExactJSON {
    /// Copies one missing member from `source`. Nil if that lacks it too, as it does for an element of an array.
    fileprivate func adding(_ path: ArraySlice<String>, from source: ExactJSON) -> ExactJSON? {
        guard let key = path.first, var members = self.object, let value = source[key] else { return nil }
        let member = members[key] == nil ? value : members[key]?.adding(path.dropFirst(), from: value)
        guard member != nil else { return nil }
        members[key] = member
        return .object(members)
    }
}
