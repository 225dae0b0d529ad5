/// The models that the mesh serves (`kind: Model`), as any node reaches them.
public protocol ServedModels: Sendable {
    /// Sorted, with the aliases.
    var names: [String] { get }

    /// The model's engine is Ollama, which also takes `/api/chat`.
    func isOllama(_ model: String) -> Bool

    /// Posts a request to a replica of a model, and lends the engine's response to `read`.
    ///
    /// It waits for a cold start, and tries another replica if one fails before its first bytes. The generation stops
    /// when `read` returns or the task is cancelled. Errors of its own are `MeshError`s: `notFound`, `overloaded` with
    /// `retryAfter` for a full queue, and `unavailable` with the reason why no replica runs.
    ///
    /// - Parameters:
    ///   - path: a route of the engine, such as `/v1/chat/completions`.
    ///   - body: JSON or a form, whose `model` is `model`.
    func post(
        _ path: String, body: [UInt8], contentType: String, to model: String,
        read: (ServedResponse) async throws -> Void
    ) async throws
}

extension ServedModels {
    public func isOllama(_ model: String) -> Bool { false }

    func post(_ path: String, body: [UInt8], to model: String, read: (ServedResponse) async throws -> Void) async throws
    {
        try await self.post(path, body: body, contentType: "application/json", to: model, read: read)
    }
}

/// An engine's HTTP response.
public struct ServedResponse: Sendable {
    public var status: Int
    public var contentType: String
    /// The next bytes of the body, or nil at its end. Throws if the replica is lost before that.
    public var next: @Sendable () async throws -> [UInt8]?

    public init(status: Int, contentType: String, next: @escaping @Sendable () async throws -> [UInt8]?) {
        self.status = status
        self.contentType = contentType
        self.next = next
    }
}
