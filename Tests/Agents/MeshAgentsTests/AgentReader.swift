import MeshAPI
import MeshCapabilities
import MeshDocuments

@testable import MeshAgents

/// Checks a document of `kind: Agent`.
enum AgentReader {
    /// `compiled` is the document as compact JSON, for `AgentSpec.init(compiled:)`.
    static func read(
        _ part: DocumentParser.Part
    ) throws(DocumentError) -> (spec: AgentSpec, compiled: [UInt8], placement: ActorPlacement) {
        let (spec, json) = try part.document.compile(AgentSpec.self)
        return (spec, JSON.encode(json), try part.placement())
    }
}
