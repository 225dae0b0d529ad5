internal import MeshAPI
internal import MeshActors

/// One active path of a virtual actor in a worker. It keeps the stored keys that the actor's type does not know.
struct VirtualWorkerActivation: Activation {
    private struct Turn: Decodable { var state: ExactJSON? }

    var activation: AnyVirtualActor.Activation

    /// An actor without methods gets no turn ahead.
    var hasFaulted: Bool { false }
    var hasEnded: Bool { false }

    mutating func answer(turn frame: [UInt8]) async throws -> [UInt8] {
        if let keys = (try? JSON.decode(Turn.self, from: frame))?.state {
            self.activation.storedForm = JSON.encode(keys["state"] ?? .null)
        }
        return try await self.activation.answer(frame, merge: Self.merge) { TurnError($0, code: $1) }
    }

    private static func merge(_ storedForm: inout [UInt8]?, read: [UInt8], written: [UInt8]?) throws -> [UInt8]? {
        func parsed(_ bytes: [UInt8]) throws -> ExactJSON { try JSON.decode(from: bytes) }
        guard let stored = try storedForm.map(parsed) else { return written }
        let (read, written) = (try parsed(read), try written.map(parsed))
        let filled = stored.filled(from: read)
        var result = try written.map { try filled.updated(from: read, to: $0, at: "state") }
        if result == nil, filled.generatedCount > stored.generatedCount { result = filled }
        let hasOwnForm = (result ?? filled).fingerprint != (written ?? read).fingerprint
        storedForm = hasOwnForm ? JSON.encode(result ?? stored) : nil
        return result.map { JSON.encode($0) }
    }
}
