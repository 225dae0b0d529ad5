internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
package import MeshStore

extension Exchange {
    /// The entry, and the blob that its holder must claim.
    package func stored(using actors: ActorClient) async throws -> (entry: [UInt8], body: Blob?) {
        var exchange = self
        exchange.body = nil
        let bytes = JSON.encode(exchange.messages)
        if bytes.count > AgentLimits.inlineBytesMax {
            exchange.body = try await actors.writeBlob(bytes)
            exchange.messages.removeAll { !$0.isTalk }
            if JSON.encode(exchange.messages).count > Self.outlineBytesMax { exchange.messages = [] }
        }
        return (JSON.encode(exchange), exchange.body)
    }
}
