internal import MeshDocuments

/// How a model is told that a text is a query, or that it is a document.
package struct EmbeddingInput: Sendable {
    let prefix: String
    /// The request's `input_type`.
    let type: String?

    /// `purpose` is `query` or `document`.
    init(_ purpose: String, prefixes: FieldReader?, types: FieldReader?) throws {
        self.prefix = try prefixes?.optional(purpose) ?? ""
        self.type = try types?.required(purpose, as: String.self)
    }

    /// Differs if the vectors would. It is empty by default, so that stored documents keep their versions.
    package var fingerprint: String {
        self.prefix.isEmpty && self.type == nil ? "" : "\n\(self.type ?? "")\n\(self.prefix)"
    }
}
