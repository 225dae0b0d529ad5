package import MeshAPI
package import MeshEngine
internal import MeshRuns
internal import MeshStore

// A value that one request leaves for another, which may be at another node. It expires by itself.

/// Keeps small values between the requests of a protocol.
package struct Notes: CallerService {
    package let service: AgentService

    package func leave(note: JSONValue, as name: String, for lifetime: Duration) async throws {
        let command = ToolStateActor.Command.write(note, milliseconds: lifetime.wholeMilliseconds)
        _ = try await self.actors.call(SystemPath.tool("note", digest(name)), command, as: Bool.self)
    }

    package func note(_ name: String) async throws -> JSONValue? {
        let path = SystemPath.tool("note", digest(name))
        let value = try await self.actors.call(path, ToolStateActor.Command.read, as: JSONValue.self).answer
        return value == .null ? nil : value
    }
}
