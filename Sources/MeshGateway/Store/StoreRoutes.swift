internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
public import MeshStore
internal import MeshSupport
internal import NIOCore

/// The key-value store and the artifacts, which have the same routes below `/v1/kv` and `/v1/artifacts`.
public struct StoreRoutes: RouteGroup {
    let store: Store

    public init(_ store: Store) { self.store = store }

    public func register(in routes: inout Routes) {
        for space in Store.Space.allCases {
            let label = space.rawValue
            let root = "/v1/\(space.rawValue)"
            let query = ["prefix", "match", "from", "limit", "namespace"] + (space == .kv ? ["watch"] : [])
            routes.add(.get, root, label: label, teams: .scoped, access: .work, query: query) {
                try await self.store.checkAvailable()
                return try await self.list($0, in: space)
            }
            routes.add(.get, root + "/**", label: label, teams: .scoped, access: .work, query: ["namespace"]) {
                try await self.store.checkAvailable()
                return self.value(of: try await self.store.get($0.name(), in: space, of: $0.storeNamespace()))
            }
            routes.add(
                .put, root + "/**", label: label, teams: .scoped, access: .work, query: ["revision", "namespace"],
                options: .upload
            ) {
                request in
                try await self.store.checkAvailable()
                try Self.checkMayChange(request, in: space)
                let revision = try await self.store.put(
                    request.name(), in: space, of: request.storeNamespace(), request.writeOptions(),
                    size: request.headers[.contentLength].flatMap { Int($0) }
                ) { try await request.upload() }
                return .json(["revision": revision])
            }
            routes.add(
                .delete, root + "/**", label: label, teams: .scoped, access: .work, query: ["revision", "namespace"]
            ) {
                try await self.store.checkAvailable()
                try Self.checkMayChange($0, in: space)
                try await self.store.delete($0.name(), in: space, of: $0.storeNamespace(), $0.writeOptions())
                return Response(status: .noContent)
            }
        }
    }

    /// An agent's skills are part of its definition.
    private static func checkMayChange(_ request: RoutedRequest, in space: Store.Space) throws {
        guard space == .artifacts, request.caller.role != .admin, SkillSet.isKey(try request.name()) else { return }
        throw AccessError(.forbidden, "this artifact holds an agent's skills", hint: "use a key with the role admin")
    }

    private func value(of entry: StoreEntry) -> Response {
        let headers: HTTPFields = [.contentType: "application/octet-stream", .revision: String(entry.revision)]
        if let bytes = entry.bytes {
            return Response(status: .ok, headers: headers, body: ResponseBody(byteBuffer: ByteBuffer(bytes: bytes)))
        }
        // Without a length, so that each write has a timeout.
        let body = ResponseBody { writer in
            for index in 0... {
                guard let piece = try await self.store.piece(index, of: entry) else { break }
                try await writer.write(ByteBuffer(bytes: piece))
            }
            try await writer.finish(nil)
        }
        return Response(status: .ok, headers: headers, body: body)
    }

    private func list(_ request: RoutedRequest, in space: Store.Space) async throws -> Response {
        let filter = KeyFilter(
            prefix: try request.prefix(), pattern: try request.query["match"].map { try NamePattern(String($0)) })
        let namespace = try await request.storeNamespace()
        if try request.flag("watch") { return self.watch(filter, of: namespace) }
        let limit = try pageLimit(request.value("limit"), default: 100, max: 1_000)
        return .json(
            try await self.store.list(
                filter, in: space, of: namespace, from: String(request.query["from"] ?? ""), limit: limit))
    }

    private func watch(_ filter: KeyFilter, of namespace: String?) -> Response {
        .eventStream { stream in
            try await stream.send("start", json: true)
            try await self.store.watch(filter, of: namespace) { event in
                switch event {
                case .ready: try await stream.send("ready", json: true)
                case .entries(let entries):
                    try await stream.send(entries.map { ($0.isDeleted ? "delete" : "put", JSON.encode($0.view)) })
                }
            }
        }
    }
}

extension EventStream {
    /// Sends events, whose data is compact JSON, in one write.
    mutating func send(_ events: [(name: String, json: [UInt8])]) async throws {
        guard !events.isEmpty else { return }
        try await self.write(events.map { "event: \($0)\ndata: \(String(decoding: $1, as: UTF8.self))\n\n" }.joined())
    }
}

extension RoutedRequest {
    /// The decoded rest of the path.
    func name() throws(MeshError) -> String {
        guard let name = percentDecoded(self["**"][...]) else {
            throw MeshError(.invalidArgument, "the name is not percent-encoded UTF-8")
        }
        return name
    }

    func writeOptions() throws(MeshError) -> Store.WriteOptions {
        let revision = self.query["revision"].map { Int($0) ?? -1 }
        guard revision ?? 0 >= 0 else {
            throw MeshError(.invalidArgument, "revision is a whole number, or 0 for a key that must not exist")
        }
        return Store.WriteOptions(
            revision: revision, idempotencyKey: try self.text(.idempotencyKey),
            age: try self.duration(.tryAge, max: Self.deadlineMax))
    }

    /// The namespace whose keys, artifacts and subjects the request is about: the caller's, or the one that a caller
    /// without one names. Nil for those of no namespace.
    func storeNamespace() async throws -> String? {
        guard let named = self.query["namespace"].map(String.init), named != self.caller.namespace else {
            return self.caller.namespace
        }
        if let own = self.caller.namespace {
            throw AccessError(.forbidden, "a caller in the namespace \(own) may not name another")
        }
        try Namespaces.check(name: named)
        try await self.policy.namespaces?.mesh.awaitMesh()
        return named
    }
}

extension HTTPField.Name {
    static let revision = Self("Meshnode-Revision") ?? .eTag
    fileprivate static let tryAge = Self("Meshnode-Age-Ms") ?? .eTag
}
