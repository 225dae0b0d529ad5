internal import MeshAPI
public import MeshActors
internal import MeshClient
internal import MeshSupport

extension NodeClient {
    /// The actors of `type` that have state, rows or named timers. It reads them in pages, and wakes none.
    ///
    /// - Parameters:
    ///   - type: the type of the actors.
    ///   - keys: the values of the first placeholders of its path. Nil, and each missing one, matches any value.
    public func actors<Actor: TypedActor>(_ type: Actor.Type, _ keys: String?...) throws(ActorError)
        -> ActorListing<Actor>
    {
        let pattern = try PathPattern(Actor.path)
        return ActorListing(pattern: pattern, wildcard: try pattern.wildcard(for: keys), client: self)
    }

    /// Whether the actor has state, rows or named timers. It does not wake the actor.
    public func exists<Actor>(_ actor: TypedActorRef<Actor>) async throws -> Bool {
        guard let exists = try await self.send(.init("GET", "/v1/exists\(actor.path)"))["exists"]?.bool else {
            throw AgentError(.invalidResponse, "the node's response does not say whether \(actor.path) exists")
        }
        return exists
    }
}

/// One actor of an ``ActorListing``.
public struct ListedActor<Actor: TypedActor>: Sendable {
    /// The reference to call it with.
    public let actor: TypedActorRef<Actor>
    /// The values of its path's placeholders, in order and decoded.
    public let keys: [String]
    fileprivate let stored: JSONObject
    fileprivate let version: ExactJSON
    /// The versions of its type, in the order in which the mesh first saw them.
    fileprivate let versions: [ExactJSON]
    fileprivate let isUnmigrated: Bool

    /// Its state. One that needs migrating throws `unmigrated_state`.
    public var state: Actor.State { get throws { try self.observed(by: nil) } }

    /// Its state after the migration of `code`, if an older version has stored it. The stored state stays as it is.
    public func state(migratedBy code: Actor) throws -> Actor.State { try self.observed(by: code) }

    private func observed(by code: Actor?) throws -> Actor.State {
        try StoredState<Actor>.observed(
            self.stored, version: self.version, among: self.versions, isUnmigrated: self.isUnmigrated,
            at: self.actor.path, migratedBy: code)
    }
}

/// The actors of one type. It fails rather than omit one.
public struct ActorListing<Actor: TypedActor>: AsyncSequence, Sendable {
    /// Reads the actors page by page.
    public struct AsyncIterator: AsyncIteratorProtocol {
        fileprivate let listing: ActorListing
        fileprivate var page: ArraySlice<ExactJSON> = []
        fileprivate var versions: [ExactJSON] = []
        /// What selects the next page in the query. Nil after the last.
        fileprivate var cursor: String? = ""

        /// Returns the next actor, or nil after the last.
        public mutating func next() async throws -> ListedActor<Actor>? {
            while self.page.isEmpty, let cursor = self.cursor {
                let query = "pattern=\(percentEncoded(self.listing.wildcard))\(cursor)"
                let answer = try await self.listing.client.send(.init("GET", "/v1/states?\(query)"))
                self.page = ArraySlice(answer["actors"]?.array ?? [])
                self.versions = answer["versions"]?.array ?? []
                self.cursor = answer["next"]?.string.map { "&after=\(percentEncoded($0))" }
            }
            guard let entry = self.page.popFirst() else { return nil }
            guard let path = entry["path"]?.string, let keys = self.listing.pattern.keys(of: path),
                let stored = entry["state"]?.object
            else { throw AgentError(.invalidResponse, "the node listed an actor that is no \(Actor.self)") }
            return ListedActor(
                actor: TypedActorRef(path: path, client: self.listing.client), keys: keys, stored: stored,
                version: entry["code_version"] ?? .null, versions: self.versions,
                isUnmigrated: entry["unmigrated"] == .bool(true))
        }
    }

    fileprivate let pattern: PathPattern
    fileprivate let wildcard: String
    fileprivate let client: NodeClient

    /// Starts reading.
    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(listing: self) }
}
