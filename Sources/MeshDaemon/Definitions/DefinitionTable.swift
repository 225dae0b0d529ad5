internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshPlacement
internal import MeshRuntime
internal import MeshStore

/// Changes the mesh's table of definitions, which also holds API keys, secrets and workers' contracts, and audits each change.
struct DefinitionTable: Sendable {
    /// The fields of a stored API key that an auditor may see.
    private static let keyFields = ["role", "agents", "namespace"]

    let runtime: Runtime
    let audit: AuditLog

    /// `digest` is for a caller that has made a team's checks itself. `basis` is the same condition, with those checks.
    @discardableResult
    func apply(_ definitions: [ActorDefinition], expecting digest: UInt64? = nil, basis: UInt64? = nil) async throws
        -> [DefinitionView]
    {
        // A reservation is a part of a deletion, which has its own entry.
        if definitions.allSatisfy({ $0.kind == Namespaces.reservationKind }) {
            return try await self.runtime.apply(definitions)
        }
        try Namespaces(self.runtime).checkHasRoom(for: definitions)
        let changes = definitions.map { (new: $0, old: self.runtime.definition(named: $0.name)) }
        let expected = changes.filter { $0.new.handler != $0.old?.handler }.map { Self.entry(for: $0.new, old: $0.old) }
        let views = try await self.audit.recording(expected) {
            try await self.store(definitions, expecting: digest, basis: basis)
        } made: { views in
            zip(changes, views).filter { $1.change != "unchanged" }.map { change, view in
                var entry = Self.entry(for: change.new, old: view.change == "created" ? nil : change.old ?? change.new)
                if view.kind != APIKeys.kind { entry.details["version"] = .integer(Int(clamping: view.version)) }
                return entry
            }
        }
        let replaced = changes.filter { $0.old != nil && $0.new.handler != $0.old?.handler }
        await LimitReview.awaitCount(for: replaced.map(\.new.name), in: self.runtime)
        return views
    }

    /// A team's change takes effect only on the entries that its check has seen. So of two teams that want one name or
    /// path at once, through any nodes, the second is checked again and refused.
    private func store(_ definitions: [ActorDefinition], expecting digest: UInt64?, basis: UInt64?) async throws
        -> [DefinitionView]
    {
        if let digest { return try await self.runtime.apply(definitions, expecting: digest) }
        if let definition = definitions.first, let key = Self.apiKey(in: definition), key["updated"] != nil,
            key["revoked"] == nil
        {
            return try await self.update(key, as: definition)
        }
        guard let team = AuditLog.caller?.namespace else {
            return try await self.runtime.apply(definitions, expecting: basis)
        }
        var backoff = PollBackoff(for: .seconds(20))
        while true {
            let seen = self.runtime.allDefinitions.digest(around: definitions)
            let own = definitions.filter { $0.team == team }
            let namespaces = Namespaces(self.runtime)
            try await namespaces.checkMayDefine(own, in: team)
            try TeamDefinitions(of: team, namespaces).checkKeptParts(of: own)
            do { return try await self.runtime.apply(definitions, expecting: basis ?? seen) } catch let error
                as MeshError
                where error.isChangedMeanwhile && basis == nil
            {
                guard try await backoff.wait() else { throw error }
            }
        }
    }

    /// A change of its limits must not bring back a key that another node has just revoked or replaced.
    private func update(_ key: JSONValue, as definition: ActorDefinition) async throws -> [DefinitionView] {
        let seen = self.runtime.allDefinitions.digest(around: [definition])
        let old = self.runtime.definition(named: definition.name).flatMap(Self.apiKey)
        guard old?["hash"] == key["hash"], old?["revoked"] == nil else {
            throw MeshError(
                .conflict, "the key has been revoked or replaced meanwhile", hint: "'meshnode apikey list' shows it")
        }
        return try await self.runtime.apply([definition], expecting: seen)
    }

    func delete(_ key: String) async throws {
        var entry = AuditEntry(.definitionDeleted, Self.subject(key))
        entry.namespace = self.runtime.definition(named: key).flatMap(Self.namespace)
        try await self.audit.recording([entry]) { try await self.runtime.delete(definition: key) }
        // A later agent of this name must not begin paused.
        guard case let name = ActorDefinition.name(inKey: key), key == AgentCatalog.key(of: name) else { return }
        try await self.setQueue(of: name, isPaused: false)
    }

    func setQueue(of agent: String, isPaused: Bool) async throws {
        let key = QueuePause.key(of: agent)
        if isPaused {
            _ = try await self.runtime.apply([QueuePause.definition(of: agent)])
        } else if self.runtime.definition(named: key) != nil {
            do { try await self.runtime.delete(definition: key) } catch let error as MeshError
                where error.code == .notFound
            {}
        }
    }

    private static func subject(_ key: String) -> String { key.contains("/") ? key : "actor/" + key }

    private static func namespace(of definition: ActorDefinition) -> String? {
        definition.namespace ?? definition.json?["namespace"]?.string
    }

    private static func entry(for definition: ActorDefinition, old: ActorDefinition?) -> AuditEntry {
        var entry = Self.change(to: definition, old: old)
        entry.namespace = Self.namespace(of: definition) ?? old.flatMap(Self.namespace)
        return entry
    }

    private static func change(to definition: ActorDefinition, old: ActorDefinition?) -> AuditEntry {
        if let secret = StoredSecret(definition) {
            guard secret.sealed != nil else { return AuditEntry(.secretDeleted, secret.name) }
            return AuditEntry(.secretSet, secret.name, details: ["hosts": .array(secret.hosts.map(JSONValue.string))])
        }
        guard let key = Self.apiKey(in: definition) else {
            return AuditEntry(old == nil ? .definitionCreated : .definitionUpdated, Self.subject(definition.name))
        }
        let wasActive = old.flatMap(Self.apiKey).map { $0["revoked"] == nil } ?? false
        return AuditEntry(
            key["revoked"] != nil
                ? .apiKeyRevoked
                : key["updated"] != nil ? .apiKeyUpdated : wasActive ? .apiKeyReplaced : .apiKeyCreated,
            key["name"]?.text ?? definition.name,
            details: Dictionary(uniqueKeysWithValues: Self.keyFields.map { ($0, key[$0]) }))
    }

    private static func apiKey(in definition: ActorDefinition) -> JSONValue? {
        guard case .named(APIKeys.kind, let spec) = definition.handler else { return nil }
        return try? JSON.decode(JSONValue.self, from: spec)
    }
}
