public import MeshCore

/// What operators do with the stored data of actors. System actors are refused, and left out of listings.
public protocol ActorAdministration: Sendable {
    /// A page of the actors that have state, timers or messages. `after` is the `next` of the previous page.
    func storedActors(prefix: String, after: String?) async throws -> StoredActorsView
    /// A page of one actor's data, as the JSON object `{"path", "version", "records", "next"}`. It is not decoded, so
    /// that the numbers in a state keep their digits.
    func records(of path: ActorPath, after: String?) async throws -> [UInt8]
    /// Deletes the timers, the waiting messages and the state. A turn in progress is cut off.
    func erase(_ path: ActorPath) async throws
    /// Like `erase`, for an end user's actor. It also blanks these stored replies, and purges these dead letters.
    func eraseForUser(_ path: ActorPath, replies: [String], deadLetters: [DeadLetterID]) async throws
    /// Brings back the keys that the actor's latest migration has changed.
    func restore(_ path: ActorPath) async throws -> RestoredState
    /// The actors of a definition run their next turn in a new handler.
    func restart(definition name: String) async throws -> RestartView
}

public struct StoredActorsView: Codable, Sendable {
    public struct Actor: Codable, Sendable {
        public var path: String
        /// Empty if no definition matches the path.
        public var definition: String

        public init(path: String, definition: String) {
            self.path = path
            self.definition = definition
        }
    }

    public var actors: [Actor]
    /// Nil on the last page.
    public var next: String?

    public init(actors: [Actor], next: String?) {
        self.actors = actors
        self.next = next
    }
}

public struct RestoredState: Codable, Sendable {
    public var path: String
    /// The actor's new version.
    public var version: UInt64
    public var keys: [String]

    public init(path: String, version: UInt64, keys: [String]) {
        self.path = path
        self.version = version
        self.keys = keys
    }
}

public struct RestartView: Codable, Sendable {
    public var name: String
    /// Members that did not answer. Actors in the partitions that they lead were not restarted.
    public var missing: [String]

    public init(name: String, missing: [String]) {
        self.name = name
        self.missing = missing
    }
}
