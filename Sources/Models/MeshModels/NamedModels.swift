internal import MeshAPI
internal import MeshDocuments
public import MeshRuns
internal import Synchronization

/// The models that need no `spec.model`: those that the mesh serves, and `PROVIDER:MODEL`.
///
/// A name never decides where a request or a key goes. That is the provider's own address, or the one that the node's
/// operator has set.
public final class NamedModels: ModelDirectory {
    package let providers = ["anthropic", "ollama", "openai"]
    private static let cachedMax = 256

    private let client: ModelClient
    private let environment: [String: String]
    /// A router remembers failures, and what its server refuses.
    private let cache = Mutex<[String: any ChatModel]>([:])

    public init(_ client: ModelClient, environment: [String: String]) {
        self.client = client
        self.environment = environment
    }

    /// Nil unless a `kind: Model` has this name.
    package func served(_ name: String) throws -> (any ChatModel)? {
        guard self.client.served?.names.contains(name) == true else { return nil }
        return try self.model(name, ["provider": "mesh", "model": .string(name)])
    }

    /// Nil unless the name is a provider's, followed by a colon and a model's.
    package func hosted(_ name: String) throws -> (any ChatModel)? {
        let parts = name.split(separator: ":", maxSplits: 1).map(String.init)
        guard parts.count == 2, self.providers.contains(parts[0]) else { return nil }
        var fields: JSONObject = ["provider": .string(parts[0]), "model": .string(parts[1])]
        let address = parts[0].uppercased() + "_BASE_URL"
        let key = parts[0].uppercased() + "_API_KEY"
        if let url = self.environment[address], !url.isEmpty { fields["endpoint"] = .string(url) }
        if self.environment[key]?.isEmpty == false { fields["api_key_env"] = .string(key) }
        do {
            let model = try self.model(name, fields)
            return fields["api_key_env"] == nil ? KeylessModel(model: model, variable: key) : model
        } catch {
            throw AgentError(.invalidURL, "the node cannot use its variable \(address): \(error)")
        }
    }

    private func model(_ name: String, _ fields: JSONObject) throws -> any ChatModel {
        if let model = self.cache.withLock({ $0[name] }) { return model }
        let spec: JSONValue = ["primary": .object(fields)]
        let model = self.client.model(for: try Document(spec).decode(ModelSpec.self))
        self.cache.withLock { cache in
            if cache.count >= Self.cachedMax { cache.removeAll() }
            cache[name] = model
        }
        return model
    }
}

/// A named model has no definition that could name a key, so its refusal names the node's variable instead.
private struct KeylessModel: ChatModel {
    let model: any ChatModel
    let variable: String

    func room(for request: ChatRequest) -> Int? { self.model.room(for: request) }

    func chat(_ request: ChatRequest, emit: @escaping @Sendable (ChatEvent) -> Void) async throws -> ChatReply {
        do { return try await self.model.chat(request, emit: emit) } catch var error as AgentError
            where error.has(.modelAuthenticationFailed) && request.providerKey == nil
        {
            error.hint = "set \(self.variable) for the node; `meshnode dev` reads it from .env"
            throw error
        }
    }
}
