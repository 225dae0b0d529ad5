public import MeshCapabilities

// `spec.requires` and `spec.prefers`: which members may host an actor, and which rather than others (docs/guides/placement.md).

extension DefinitionReader {
    static func placement(_ spec: Fields) throws(DocumentError) -> ActorPlacement {
        // An empty requirement is never taken for none.
        if let field = spec.fields.first(where: { $0.key == "requires" }), case .null = field.value.content {
            throw DocumentError("spec.requires is empty", at: field.place, hint: self.quotes)
        }
        var placement = ActorPlacement()
        placement.requires = try spec.optional("requires").map { document throws(DocumentError) in
            try self.requirement(document, "spec.requires")
        }
        if let prefers = spec.optional("prefers") { placement.prefers = try self.preferences(prefers) }
        return placement
    }

    private static func preferences(
        _ document: Document
    ) throws(DocumentError) -> [ActorPlacement.Preference] {
        guard case .sequence(let elements) = document.content, 1...ActorPlacement.preferencesMax ~= elements.count
        else {
            throw DocumentError(
                "spec.prefers must be a list of 1 to \(ActorPlacement.preferencesMax) preferences", at: document.place,
                hint: "a preference looks like {weight: 50, when: 'zone == \"eu-1\"'}")
        }
        var preferences: [ActorPlacement.Preference] = []
        for element in elements {
            let fields = try element.fields(of: "a preference", known: ["weight", "when"])
            let weight = try fields.required("weight").integer("weight", in: ActorPlacement.Preference.weights)
            let when = try self.requirement(fields.required("when"), "when")
            preferences.append(.init(weight: weight, when: when))
        }
        return preferences
    }

    private static let quotes = "put a requirement that begins with ! in quotes"

    private static func requirement(
        _ document: Document, _ field: String
    ) throws(DocumentError) -> Requirement {
        let text = try document.string(field)
        do { return try Requirement(parsing: text) } catch {
            guard let indent = document.indent else {
                throw DocumentError(
                    "\(field), at its line \(error.line), column \(error.column): \(error.message)", at: document.place,
                    hint: error.hint)
            }
            var place = document.place
            place.column += indent + error.column - 1
            throw DocumentError("\(field): \(error.message)", at: place, hint: error.hint)
        }
    }
}

extension DocumentParser.Part {
    /// The `spec.requires` and `spec.prefers` of a definition of any kind.
    public func placement() throws(DocumentError) -> ActorPlacement {
        let spec = self.document.descendant(["spec"])
        guard case .mapping(let fields) = spec.content else { return ActorPlacement() }
        return try DefinitionReader.placement(Fields(owner: "spec", place: spec.place, fields: fields))
    }
}
