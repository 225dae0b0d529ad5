package import MeshAPI
internal import MeshJournal
internal import MeshModels
package import MeshPlacement

/// The parts of an applied definition that its team may keep, although only an admin may write them.
///
/// A part is a whole model, tool, channel or store. It holds its key together with the address that the key goes to,
/// so a part that is exactly equal sends nothing elsewhere.
package struct KeptParts {
    private struct Class {
        /// Below `spec`. A star stands for each element or member.
        var places: [String]
        var rule: TeamFields
        /// Takes a kept part's place while the rest is checked. The rest must still decode.
        var standIn: JSONValue
    }

    private static let served: JSONValue = ["provider": "mesh", "model": "kept"]
    private static let tools = Class(places: ["tools.*"], rule: .tool, standIn: ["type": "client"])
    private static let rerankers = Class(places: ["reranking"], rule: .reranking, standIn: .null)
    private static let classes = [
        Class(
            places: ["model.primary", "model.fallback", "model.default.candidates.*", "model.roles.*.candidates.*"],
            rule: .model, standIn: served),
        Class(places: ["memory.semantic"], rule: .semantic, standIn: .null),
        Class(places: ["embeddings", "memory.semantic.embeddings"], rule: .embeddings, standIn: served),
        Class(places: ["memory.copy_to"], rule: .object([:]), standIn: .null),
        Class(places: ["vector_store"], rule: .vectorStore, standIn: .null),
        Class(
            places: ["channels.*"], rule: .channel,
            standIn: ["type": "webhook", "config": ["secret": "${secret:kept}"]]),
        tools, rerankers,
    ]

    private let applied: JSONValue

    /// Without a definition, nothing is kept.
    init(of applied: ActorDefinition?) { self.applied = applied?.json ?? .null }

    /// What the admin's parts of a team's definition name as secrets. The team's own texts do not count.
    package static func secrets(in definition: ActorDefinition) -> NamedSecrets {
        guard TeamFields.kinds[definition.kind] != nil, let json = definition.json else { return NamedSecrets() }
        let given = Self.classes.flatMap { kind in
            Self.parts(of: kind, in: json).filter { kind.rule.violation(in: $0) != nil || TeamFields.isUnconfined($0) }
        }
        var named = NamedSecrets(in: .array(given))
        let keys = ((try? TeamDefinitions.models(of: definition)) ?? []).flatMap(\.keys)
        for case .environment(let name) in keys { named.variables.insert(name) }
        return named
    }

    /// The document with a harmless part for each one that is kept.
    func rest(of document: JSONValue) -> JSONValue {
        var rest = document
        for kind in Self.classes {
            let kept = Self.parts(of: kind, in: self.applied)
            for place in kind.places {
                rest = Self.changing(Self.path(place), in: rest) { part in
                    guard kept.contains(part) else { return part }
                    guard var standIn = kind.standIn.object else { return kind.standIn }
                    standIn["name"] = part["name"] ?? part["methods"]?.array?.first
                    return .object(standIn)
                }
            }
        }
        return rest
    }

    /// What the document does to get more out of an admin's tool that it keeps. Nil if it does nothing of the kind.
    func widening(in document: JSONValue) -> String? {
        let before = Self.parts(of: Self.tools, in: self.applied)
        let kept = Self.parts(of: Self.tools, in: document).filter(before.contains)
        if let tool = kept.first(where: { !TeamFields.allows(tool: $0) })?["name"]?.text {
            let old = self.applied["spec"]
            let new = document["spec"]
            guard old?["permissions"] ?? .null == .null || old?["permissions"] == new?["permissions"] else {
                return "the admin's tool '\(tool)' with other spec.permissions"
            }
            for side in ["input", "output"]
            where !(new?["guardrails"]?[side]?.array ?? []).starts(with: old?["guardrails"]?[side]?.array ?? []) {
                return "the admin's tool '\(tool)' without the spec.guardrails.\(side) that it has"
            }
        }
        // A program may inherit the variables that its definition names anywhere.
        let models = [Self.classes[0], Self.classes[2], Self.rerankers].flatMap { Self.parts(of: $0, in: document) }
        guard kept.contains(where: TeamFields.isUnconfined) || models.contains(where: { $0["token"] != nil })
        else { return nil }
        let old = NamedSecrets(in: self.applied)
        let new = NamedSecrets(in: document)
        return new.variables.union(new.references).subtracting(old.variables.union(old.references)).min().map {
            "the variable \($0) beside an admin's program"
        }
    }

    private static func path(_ place: String) -> ArraySlice<Substring> { ("spec." + place).split(separator: ".")[...] }

    private static func parts(of kind: Class, in document: JSONValue) -> [JSONValue] {
        var parts: [JSONValue] = []
        for place in kind.places {
            _ = Self.changing(Self.path(place), in: document) { part in
                if part != .null { parts.append(part) }
                return part
            }
        }
        return parts
    }

    private static func changing(_ path: ArraySlice<Substring>, in value: JSONValue, _ change: (JSONValue) -> JSONValue)
        -> JSONValue
    {
        guard let step = path.first else { return change(value) }
        if step == "*", let elements = value.array {
            return .array(elements.map { Self.changing(path.dropFirst(), in: $0, change) })
        }
        guard var members = value.object else { return value }
        for (key, member) in members where step == "*" || step == key {
            members[key] = Self.changing(path.dropFirst(), in: member, change)
        }
        return .object(members)
    }
}
