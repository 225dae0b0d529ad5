internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshMailboxes

/// What a browser's token for actors allows. Tokens hold it, so it is a stored format.
struct ActorGrant: Codable, Sendable {
    private typealias User = Envelope.Caller.User

    static let fields = ["actors", "user", "claims", "requests_per_minute"]
    static let example = #"{"actors": ["/rooms/acme/*"], "user": "ann", "claims": {"role": "staff"}}"#
    private static let rateDefault = 600
    private static let rateMax = 100_000_000

    let paths: PathScope
    let user: String
    /// A JSON object as it was written, or empty.
    let claims: String
    /// Of the user, on each node.
    let requestsPerMinute: Int

    private enum CodingKeys: String, CodingKey { case paths, user, claims, requestsPerMinute }

    /// From the fields of a `POST /v1/tokens`.
    init(_ body: [String: JSONValue], of request: RoutedRequest) throws {
        guard let user = body["user"]?.string, let actors = body["actors"]?.array else {
            throw MeshError(
                .invalidArgument, "the body needs the list 'actors' and the string 'user'", hint: "send \(Self.example)"
            )
        }
        guard let rate = (body["requests_per_minute"] ?? .integer(Self.rateDefault)).integer, 1...Self.rateMax ~= rate
        else { throw MeshError(.invalidArgument, "'requests_per_minute' is a whole number from 1 to \(Self.rateMax)") }
        self.paths = try PathScope(actors.map(Self.pattern))
        (self.user, self.requestsPerMinute) = (user, rate)
        self.claims = try body["claims"] == nil ? "" : Self.claims(in: request.body)
        guard request.caller.reaches(self.paths) else {
            throw AccessError(
                .forbidden,
                "\(request.caller.credential) may not call all of \(self.paths), so its tokens may not either",
                hint: request.caller.paths.map { "it is limited to \($0)" }
                    ?? "create the backend's key with --paths, and these paths")
        }
    }

    private static func pattern(_ value: JSONValue) throws -> PathScope.Pattern {
        if let text = value.string { return try PathScope.Pattern(text) }
        guard value.object?.dictionary.count == 1, let text = value["path"]?.string else {
            throw MeshError(
                .invalidArgument, #"each of 'actors' is a pattern, or {"path": PATH} for exactly one actor"#)
        }
        return PathScope.Pattern(exactly: try ActorPath(text))
    }

    /// Decoding them and encoding them again would change numbers.
    private static func claims(in body: [UInt8]) throws(MeshError) -> String {
        guard let claims = jsonMembers(of: body)?["claims"].map({ body[$0] }), claims.first == UInt8(ascii: "{"),
            claims.count <= User.claimsBytesMax
        else {
            throw MeshError(.invalidArgument, "'claims' is one JSON object of up to \(User.claimsBytesMax) bytes")
        }
        return String(decoding: claims, as: UTF8.self)
    }
}

extension Caller {
    /// Tells the users of tokens apart, also those of the same name behind two keys.
    var userKey: String? { self.browser?.user.map { EndUser($0, owner: self.id).key } }

    /// As a message to an actor stores it.
    var ofMessage: Envelope.Caller? {
        guard case .actors(let user, let claims)? = self.browser else { return Envelope.Caller(name: self.id) }
        return Envelope.Caller(name: self.id, user: Envelope.Caller.User(user, claims: claims))
    }
}
