internal import MeshDocuments

/// An entry of a list in `spec.skills`. It describes the agent to its callers, and the model never sees it.
package struct CardSkill: Decodable, Sendable {
    package var id: String
    package var name: String
    package var description: String?
    package var tags: [String] = []
    package var examples: [String] = []

    /// A string stands for a skill with only that name.
    package init(from decoder: any Decoder) throws {
        guard let fields = try? FieldReader(decoder) else {
            let name = try decoder.singleValueContainer().decode(String.self)
            (self.id, self.name) = (name, name)
            return
        }
        let (id, name) = try (fields.optional("id", as: String.self), fields.optional("name", as: String.self))
        guard let known = id ?? name else { throw decoder.error("needs an id or a name") }
        (self.id, self.name) = (known, name ?? known)
        self.description = try fields.optional("description")
        self.tags = try fields.optional("tags") ?? []
        self.examples = try fields.optional("examples") ?? []
    }
}
