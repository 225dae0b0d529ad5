internal import MeshAPI
package import MeshCore
internal import MeshRuns
package import MeshStore

/// A value in the mesh that stays until it is removed. A write fails if another writer has come between the read and it.
package struct KeptValue<Value: Codable & Equatable & Sendable>: Sendable {
    private let path: ActorPath
    private let actors: ActorClient
    private var revision: String?
    package private(set) var value: Value?

    package init(at path: ActorPath, using actors: ActorClient) async throws {
        let stored = try await actors.call(path, ToolStateActor.Command.read, as: ToolStateActor.Revised?.self).answer
        self.path = path
        self.actors = actors
        self.revision = stored?.revision
        self.value = try stored.map { try JSON.decode(Value.self, from: JSON.encode($0.value)) }
    }

    /// Writes nothing if the value is the same.
    package mutating func save(_ value: Value) async throws {
        guard value != self.value else { return }
        let next = ToolStateActor.Revised(revision: randomID(), value: JSONValue(encoding: value))
        let command = ToolStateActor.Command.replace(revision: self.revision, with: next)
        guard try await self.actors.call(self.path, command, as: Bool.self).answer else { throw KeptValueHasChanged() }
        self.revision = next.revision
        self.value = value
    }

    package mutating func remove() async throws {
        guard let revision = self.revision else { return }
        let command = ToolStateActor.Command.discard(revision: revision)
        guard try await self.actors.call(self.path, command, as: Bool.self).answer else { throw KeptValueHasChanged() }
        self.revision = nil
        self.value = nil
    }
}

/// Another node has written a `KeptValue` since it was read.
package struct KeptValueHasChanged: Error {}
