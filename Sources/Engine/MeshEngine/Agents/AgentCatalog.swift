package import MeshAPI
internal import MeshCore
package import MeshJournal
internal import MeshPlacement
internal import Synchronization

/// Makes agents out of definitions, and keeps the ones in use.
public final class AgentCatalog: Sendable {
    public typealias Loader = @Sendable (_ spec: [UInt8]) throws -> Agent

    private struct Applied {
        var spec: [UInt8]
        var stored: StoredAgent
        var agent: Agent
    }

    private static let cachedMax = 1_024

    private let loaders: [String: Loader]
    private let readSecret: @Sendable (_ path: String) -> String?
    private let cache = Mutex<[StoredAgent: Agent]>([:])
    /// By name. Each run looks its agent up several times, and `cache` would copy and hash the whole definition.
    private let applied = Mutex<[String: Applied]>([:])

    /// - Parameter loaders: by the `kind` of the definition.
    public init(_ loaders: [String: Loader], readSecret: @escaping @Sendable (_ path: String) -> String? = { _ in nil })
    { (self.loaders, self.readSecret) = (loaders, readSecret) }

    /// Agents have their own set of names in the table of definitions.
    public static func key(of name: String) -> String { "agent/" + name }

    func agents(in mesh: any MeshClient) -> [Agent] {
        self.loaders.keys.flatMap(mesh.definitions).compactMap { StoredAgent($0).flatMap { try? self.load($0) } }
            .sorted { $0.contract.name < $1.contract.name }
    }

    package func find(_ name: String, in mesh: any MeshClient, suggesting isShown: (String) -> Bool = { _ in true })
        throws -> (
            agent: Agent, stored: StoredAgent
        )
    {
        guard let found = try self.current(name, in: mesh) else {
            let guess = nearest(to: name, among: self.agents(in: mesh).map(\.contract.name).filter(isShown))
            throw MeshError(
                .notFound, "there is no agent '\(name.prefix(64))'",
                hint: guess.map { "did you mean '\($0)'?" }
                    ?? "'meshnode agents' lists them, and 'meshnode apply -f FILE' or a worker adds one")
        }
        return found
    }

    /// Nil if no definition has this name.
    func current(_ name: String, in mesh: any MeshClient) throws -> (agent: Agent, stored: StoredAgent)? {
        guard let definition = mesh.definition(named: Self.key(of: name)),
            case .named(let kind, let spec) = definition.handler
        else { return nil }
        if let known = self.applied.withLock({ $0[name] }), known.spec == spec, known.stored.kind == kind {
            return (known.agent, known.stored)
        }
        guard let stored = StoredAgent(definition) else { return nil }
        let agent = try self.load(stored)
        self.applied.withLock { applied in
            if applied.count >= Self.cachedMax { applied.removeAll() }
            applied[name] = Applied(spec: spec, stored: stored, agent: agent)
        }
        return (agent, stored)
    }

    package func load(_ stored: StoredAgent) throws -> Agent {
        if let agent = self.cache.withLock({ $0[stored] }) { return agent }
        guard let loader = self.loaders[stored.kind] else {
            throw AgentError(.unknownKind, "this node cannot run the kind \(stored.kind)", hint: "upgrade it")
        }
        stored.addSecrets(reading: self.readSecret)
        let agent: Agent
        do { agent = try loader(Array(stored.spec.utf8)) } catch let error as AgentError
            where error.has(.unsupported)
        {
            // A file of another system that was applied with a warning.
            let name = try JSON.decode(JSONValue.self, from: stored.spec.utf8)["metadata"]?["name"]?.text
            agent = Agent(AgentContract(name: name ?? "")) { _ in throw error }
        }
        self.cache.withLock { cache in
            if cache.count >= Self.cachedMax { cache.removeAll() }
            cache[stored] = agent
        }
        return agent
    }
}
