internal import MeshCore
package import MeshPlacement

/// A secret in the table of definitions, which every node has in memory. A stored format.
///
/// A deleted one stays without its value, so that its name still counts against its namespace's limit.
package struct StoredSecret: Codable, Sendable {
    /// What is encrypted. It repeats the secret's name and hosts, so a value opens only with those that it was given.
    package struct Contents: Codable, Sendable {
        package var value: String
        package var binding: [String]
        /// The cipher gives equal contents equal bytes.
        package var salt: UInt64

        private enum CodingKeys: String, CodingKey { case value, binding, salt }
    }

    package static let kind = "Secret"

    package var name: String
    package var namespace: String?
    package var hosts: [String]
    /// In milliseconds since 1970.
    package var updated: UInt64
    /// `Contents`, encrypted and in base64. Nil once the secret is deleted.
    package var sealed: String?

    private enum CodingKeys: String, CodingKey { case name, namespace, hosts, updated, sealed }

    package init(name: String, namespace: String?, hosts: [String]) {
        self.name = name
        self.namespace = namespace
        self.hosts = hosts
        self.updated = wallClock()
    }

    /// Nil for a definition of another kind.
    package init?(_ definition: ActorDefinition) {
        guard case .named(Self.kind, let spec) = definition.handler,
            let secret = try? JSON.decode(Self.self, from: spec)
        else { return nil }
        self = secret
    }

    /// A namespace and a name together may be too long for a key of the table.
    package static func key(of name: String, in namespace: String?) -> String {
        let text = (namespace ?? "") + "/" + name
        return "secret/" + [1, 2].map { String(sipHash24(text.utf8, key: (0, $0)), radix: 16) }.joined(separator: "-")
    }

    package var reference: SecretReference {
        SecretReference(name: self.name, namespace: self.namespace, destinations: [])
    }

    package func definition() throws -> ActorDefinition {
        let key = Self.key(of: self.name, in: self.namespace)
        return ActorDefinition(
            name: key, path: try PathPattern("/meshnode/" + key),
            handler: .named(kind: Self.kind, spec: JSON.encode(self)), source: "")
    }

    package func contents(_ value: String) -> Contents {
        Contents(value: value, binding: self.binding, salt: .random(in: 0 ... .max))
    }

    var binding: [String] { [self.namespace ?? "", self.name] + self.hosts }
}

extension MeshClient {
    /// Without the deleted ones, by namespace and name.
    package var storedSecrets: [StoredSecret] {
        self.definitions(ofKind: StoredSecret.kind).compactMap(StoredSecret.init).filter { $0.sealed != nil }
            .sorted { ($0.namespace ?? "", $0.name) < ($1.namespace ?? "", $1.name) }
    }

    package func storedSecret(_ name: String, in namespace: String?) -> StoredSecret? {
        let secret = self.definition(named: StoredSecret.key(of: name, in: namespace)).flatMap(StoredSecret.init)
        return secret?.sealed != nil && secret?.name == name && secret?.namespace == namespace ? secret : nil
    }
}
