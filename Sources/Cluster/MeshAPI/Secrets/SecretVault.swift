internal import Synchronization

/// Opens the mesh's stored secrets for the requests of this process. A secret is looked up for each use, so a change
/// also reaches open runs. A process that is no daemon has none.
package enum SecretVault {
    /// How the daemon lends its table and its keys.
    package struct Source: Sendable {
        var mesh: any MeshClient
        /// Changes with the definitions. It is cheap.
        var version: @Sendable () -> UInt64
        var open: @Sendable ([UInt8]) -> [UInt8]?
        /// Asks other members for the keys that were removed before this node joined.
        var fetchKeys: @Sendable () async -> Void

        package init(
            mesh: any MeshClient, version: @escaping @Sendable () -> UInt64,
            open: @escaping @Sendable ([UInt8]) -> [UInt8]?, fetchKeys: @escaping @Sendable () async -> Void
        ) {
            self.mesh = mesh
            self.version = version
            self.open = open
            self.fetchKeys = fetchKeys
        }
    }

    private static let source = Mutex<Source?>(nil)
    /// By namespace, for one version of the definitions.
    private static let redactors = Mutex<(version: UInt64?, all: [String: Redactor])>((nil, [:]))

    package static func follow(_ source: Source) { self.source.withLock { $0 = source } }

    /// Throws unless the secret exists, and is bound to each destination.
    @discardableResult
    package static func check(_ reference: SecretReference) throws(AgentError) -> StoredSecret {
        let needed = reference.destinations.map { SecretHost(ofURL: $0) }
        let mesh = self.source.withLock { $0?.mesh }
        guard let secret = mesh?.storedSecret(reference.name, in: reference.namespace) else {
            let hosts = Set(needed.compactMap { $0?.text }).sorted()
            throw AgentError(
                .secretUnavailable, "\(reference) does not exist",
                hint: "set it with \(reference.command(hosts: hosts))")
        }
        for url in needed {
            guard let url else {
                throw AgentError(
                    .secretUnavailable, "\(reference) may not be sent to an address whose host is not a plain name",
                    hint: "write the host with letters, digits and '.-', and without a user")
            }
            guard !secret.hosts.compactMap({ SecretHost($0) }).contains(where: { $0.admits(url) }) else { continue }
            let bound = secret.hosts.isEmpty ? "no host" : secret.hosts.joined(separator: ", ")
            throw AgentError(
                .secretUnavailable, "\(reference) may not be sent to \(url.text), since it is bound to \(bound)",
                hint: "correct the URL, or give the value again with "
                    + reference.command(hosts: secret.hosts + [url.text]))
        }
        return secret
    }

    package static func value(of reference: SecretReference) throws(AgentError) -> String {
        let secret = try self.check(reference)
        guard let value = self.open(secret) else {
            throw AgentError(
                .secretUnavailable,
                "\(reference) is unreadable: no reachable member has its key, as after a restore from a backup",
                hint: "set it again with \(reference.command(hosts: secret.hosts))")
        }
        return value
    }

    package static func isReadable(_ secret: StoredSecret) -> Bool { self.open(secret) != nil }

    /// Gets the keys that this node lacks for these secrets, if another member has them.
    package static func fetchKeys(for references: [SecretReference]) async {
        guard !references.isEmpty, let source = self.source.withLock({ $0 }),
            !references.compactMap({ source.mesh.storedSecret($0.name, in: $0.namespace) }).allSatisfy(self.isReadable)
        else { return }
        await source.fetchKeys()
        self.redactors.withLock { $0.version = nil }
    }

    /// For the runs of this namespace only: its team chooses the texts that this removes.
    package static func redactor(of namespace: String) -> Redactor {
        guard let source = self.source.withLock({ $0 }) else { return Redactor() }
        let version = source.version()
        if let known = self.redactors.withLock({ $0.version == version ? $0.all[namespace] : nil }) { return known }
        let values = source.mesh.storedSecrets.filter { $0.namespace == namespace }.compactMap(self.open)
        let redactor = Redactor(values + values.flatMap(Credentials.parts))
        self.redactors.withLock {
            if $0.version != version { $0 = (version, [:]) }
            $0.all[namespace] = redactor
        }
        return redactor
    }

    private static func open(_ secret: StoredSecret) -> String? {
        guard let open = self.source.withLock({ $0?.open }),
            let bytes = secret.sealed.flatMap(Base64.decode).flatMap(open),
            let contents = try? JSON.decode(StoredSecret.Contents.self, from: bytes), contents.binding == secret.binding
        else { return nil }
        return contents.value
    }
}
