internal import MeshAPI
internal import MeshDocuments
internal import Synchronization

/// The input schemas of methods that have been checked. Checking one takes longer than validating a call with it.
final class CheckedSchemas: Sendable {
    struct Key: Hashable {
        var definition: String
        var method: String
    }

    static let shared = CheckedSchemas()
    private static let countMax = 4_096

    private let known = Mutex<[Key: JSONSchema]>([:])

    /// Nil for a schema that this node cannot check.
    func schema(_ json: JSONValue, for key: Key) -> JSONSchema? {
        if let schema = self.known.withLock({ $0[key] }), schema.json == json { return schema }
        guard let schema = try? JSONSchema(json) else { return nil }
        self.known.withLock { known in
            if known.count >= Self.countMax { known = [:] }
            known[key] = schema
        }
        return schema
    }
}
