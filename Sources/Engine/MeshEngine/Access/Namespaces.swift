package import MeshAPI
package import MeshCore
internal import MeshJournal
package import MeshPlacement
internal import MeshRuns

/// Which namespace has which definition, and what is shared with whom. It answers from this node's memory.
package struct Namespaces: Sendable {
    package let mesh: any MeshClient

    package init(_ mesh: any MeshClient) { self.mesh = mesh }

    package static func key(ofModel name: String) -> String { "model/" + name }

    package static func check(name: String) throws(MeshError) {
        guard !ActorDefinition.isDottedName(name) else { return }
        throw MeshError(
            .invalidArgument, "'\(printable(String(name.prefix(64))))' is not a valid name for a namespace",
            hint: "use up to 63 letters, digits and '_.-', beginning with a letter or a digit")
    }

    /// Nil if the definition has none, or does not exist.
    package func namespace(of key: String) -> String? { self.mesh.definition(named: self.unaliased(key))?.namespace }

    /// Whether the definition is in the namespace, or shared with it.
    package func isOpen(_ key: String, to namespace: String) -> Bool {
        self.namespace(of: key) == namespace || self.isShared(self.unaliased(key), with: namespace)
    }

    private func unaliased(_ key: String) -> String {
        let prefix = Self.key(ofModel: "")
        return key.hasPrefix(prefix) ? prefix + self.mesh.model(withAlias: String(key.dropFirst(prefix.count))) : key
    }

    func isShared(_ key: String, with namespace: String) -> Bool {
        self.mesh.definitions(ofKind: Share.kind).compactMap(Share.init).contains { $0.opens(key, to: namespace) }
    }

    /// That of the caller with this `Caller.id`.
    package func namespace(ofOwner id: String) -> String? {
        if let namespace = Caller.namespace(in: id) { return namespace }
        guard let key = self.mesh.definition(named: "apikey/" + id.prefix { $0 != "~" })?.json else { return nil }
        if (key["owner"] ?? key["name"])?.string == id { return key["namespace"]?.string }
        return key["earlier"]?.array?.compactMap(\.array).first { $0.first?.string == id }?.last?.string
    }

    /// About the names that may be misspelled. A secret does not count, since it may have the same mistake.
    package func warnings(aboutUnknown names: [String], among given: [ActorDefinition] = []) -> [String] {
        guard !names.isEmpty else { return [] }
        let all = self.mesh.allDefinitions.entries.compactMap(\.definition) + given
        let known = Set(
            all.filter { $0.kind != StoredSecret.kind }.compactMap { $0.namespace ?? $0.json?["namespace"]?.string })
        return names.filter { !known.contains($0) }.map { name in
            "no API key or definition has the namespace '\(name)'"
                + (nearest(to: name, among: known.sorted()).map { "; did you mean '\($0)'?" } ?? "")
        }
    }

    package func namespace(ofActor path: ActorPath) -> String? {
        self.mesh.allDefinitions.resolve(path)?.definition?.team
    }
}

extension ActorDefinition {
    private static let teamsPath = "/meshnode/namespace/"

    /// Its team's, or else the one that it states.
    package var namespace: String? {
        if let team = self.team { return team }
        return (self.kind == WorkerRegistry.kind ? self.json : self.json?["metadata"])?["namespace"]?.string
    }

    package mutating func assign(to team: String) throws {
        self.path = try PathPattern(Self.teamsPath + team + "/" + self.name)
    }
}
