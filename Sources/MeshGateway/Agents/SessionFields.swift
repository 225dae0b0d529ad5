package import HTTPTypes
package import MeshAPI
package import MeshCore
internal import MeshJournal
internal import MeshRuns

extension RoutedRequest {
    /// The session that the header `Meshnode-Session`, a member of `json` or the protocol's own field names.
    package func session(in json: JSONValue, besides own: String? = nil) throws(MeshError) -> String? {
        try Self.session(among: Self.sessionNames(in: json) + [own, try self.text(.sessionName)].compactMap(\.self))
    }

    static func sessionNames(in json: JSONValue) throws(MeshError) -> [String] {
        var names: [String] = []
        for field in ["session", "session_id", "sessionId"] {
            guard let value = json[field], value != .null else { continue }
            guard let name = value.string else { throw MeshError(.invalidArgument, "'\(field)' must be a string") }
            names.append(name)
        }
        return names
    }

    package static func session(among names: [String]) throws(MeshError) -> String? {
        guard let other = names.first(where: { $0 != names.first }) else { return names.first }
        throw MeshError(
            .invalidArgument, "the request names two sessions, '\(names[0].prefix(64))' and '\(other.prefix(64))'",
            hint: "name the session in one place")
    }
}

extension RunStart {
    /// Astromesh's session for a request that names none. Each end user has their own.
    static func defaultSession(of user: String?) -> String {
        user.map { "default-" + digest($0).prefix(16) } ?? "default"
    }
}

extension HTTPField.Name {
    package static let sessionName = Self("Meshnode-Session") ?? .eTag
}
