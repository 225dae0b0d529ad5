// swift-format-ignore-file: AlwaysUseLowerCamelCase

package import MeshCore

/// How operators watch and repair actors.
package protocol ActorOperations: Sendable {
    func census() async -> ActorCensus
    /// Reads the actor's state, and begins a watch with it. The watch lasts until its last reference is dropped.
    func watch(_ path: ActorPath) async throws -> ActorWatch
    /// Returns the new version. Throws `conflict` if the actor does not have the patch's version.
    func patch(_ path: ActorPath, _ patch: StatePatch) async throws -> UInt64
    /// Cuts off the turn of the actor's next message, or ends its pause, and returns that message's id.
    func retry(_ path: ActorPath) async throws -> String
    /// Makes the actor's next message a dead letter, and returns its id.
    /// Throws `conflict` unless that id is `message`, or `message` is nil and the actor is stuck.
    func skip(_ path: ActorPath, message: String?) async throws -> String
}

/// What waits for the actors of each definition, by the definition's name.
package struct ActorCensus: Codable, Sendable {
    package var waiting: [String: Int] = [:]
    package var deadLetters: [String: Int] = [:]
    /// Names of members that did not answer.
    package var missing: [String] = []

    package init() {}
}

package struct ActorSnapshot: Codable, Sendable {
    package var version: UInt64
    /// Of the version and the state, since an erased actor counts its versions from 0 again.
    package var digest: UInt64
    /// An object. It is nil if the caller knows it already.
    package var state: RawJSON?

    package init(version: UInt64, digest: UInt64, state: RawJSON?) {
        self.version = version
        self.digest = digest
        self.state = state
    }
}

package struct StatePatch: Codable, Sendable {
    /// The key under which the SDKs store the version of the code that wrote the state.
    package static let codeVersionKey = "$version"

    package var version: UInt64
    package var set: [String: RawJSON]
    package var delete: [String]
    /// The values have the form of the stored state, which the current code has not migrated yet.
    package var isUnmigrated = false
    /// The version whose schema has checked the values, and then the newer ones. Empty for code without a version.
    package var codeVersions: [String] = []

    package init(version: UInt64, set: [String: RawJSON], delete: [String]) {
        self.version = version
        self.set = set
        self.delete = delete
    }
}

/// One kind of actor, as `meshnode actors types` shows it.
package struct ActorTypeView: Codable, Sendable {
    package var name: String
    package var path: String
    /// `worker` or `exec`.
    package var handler: String
    package var description: String?
    package var namespace: String?
    package var version: String?
    package var pinned: String?
    /// The given versions of the workers that are attached.
    package var versions: [String] = []
    package var methods: [JSONValue] = []
    package var tables: [JSONValue]?
    package var state_schema: JSONValue?
    package var watchable = false
    package var timeout_ms: Int?
    package var workers = 0
    package var waiting = 0
    package var dead_letters = 0

    package init(name: String, path: String, handler: String) {
        self.name = name
        self.path = path
        self.handler = handler
    }
}

package struct ActorTypesView: Codable, Sendable {
    package var types: [ActorTypeView]
    /// Names of members that did not answer, and whose messages and dead letters are not counted.
    package var missing: [String]

    package init(types: [ActorTypeView], missing: [String]) {
        self.types = types
        self.missing = missing
    }
}
