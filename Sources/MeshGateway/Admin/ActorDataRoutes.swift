internal import HTTPTypes
internal import HummingbirdCore
package import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshMailboxes
internal import MeshPlacement
package import MeshWorkers
internal import NIOCore

/// Lists of states for programs, and tables, exports and imports for operators.
package struct ActorDataRoutes: RouteGroup {
    private let mesh: any MeshClient
    private let hub: WorkerHub
    private let data: any ActorData

    package init(_ mesh: any MeshClient, _ hub: WorkerHub, _ data: any ActorData) {
        self.mesh = mesh
        self.hub = hub
        self.data = data
    }

    package func register(in routes: inout Routes) {
        routes.add(
            .get, "/v1/states", label: "states", teams: .scoped, access: .work, query: ["pattern", "after", "limit"]
        ) { try await self.states($0) }
        routes.add(.get, "/v1/exists/**", label: "states", teams: .ownActor, access: .work) { request in
            let path = try ActorPath(request["**"])
            guard !path.isReserved else { throw Self.builtIn }
            try self.check(request.caller, mayRead: self.mesh.allDefinitions.definition(ofActor: path))
            return .json(["exists": try await self.data.exists(path)])
        }
        routes.add(.get, "/v1/tables/**", label: "state", teams: .ownActor, query: ["table", "after", "limit"]) {
            try await self.tables($0)
        }
        routes.add(.get, "/v1/export", label: "state", query: ["prefix", "partition", "after"]) { request in
            let partition = try request.number("partition", in: 0...Int(UInt16.max)) ?? 0
            let after = request.value("after") ?? ""
            return Self.response(
                try await self.data.export(prefix: request.actorPrefix(), partition: partition, after: after))
        }
        routes.add(.post, "/v1/import", label: "state", options: [.largeBody, .uninterrupted]) { request in
            guard let pieces = jsonElements(of: request.body), pieces.count <= ImportResult.piecesMax else {
                throw MeshError(
                    .invalidArgument, "the body must be a list of at most \(ImportResult.piecesMax) actors",
                    hint: #"send [{"path": "/carts/ann", "records": [...]}]"#)
            }
            return .json(try await self.importActors(pieces.map { Array(request.body[$0]) }))
        }
    }

    private static let builtIn = MeshError(.invalidArgument, "the actors below /meshnode/ are built in, and not listed")

    private static func response(_ json: [UInt8]) -> Response {
        Response(
            status: .ok, headers: [.contentType: "application/json"],
            body: ResponseBody(byteBuffer: ByteBuffer(bytes: json)))
    }

    /// A leader does not know the types of tables, so keys are checked here.
    private func importActors(_ pieces: [[UInt8]]) async throws -> ImportResult {
        var (places, refused) = ([Int](), [ImportResult.Refused]())
        for (index, piece) in pieces.enumerated() {
            if let reason = self.wrongKey(in: piece) {
                refused.append(ImportResult.Refused(index: index, reason: reason))
            } else {
                places.append(index)
            }
        }
        var result = try await self.data.importActors(places.map { pieces[$0] })
        refused += result.refused.map { ImportResult.Refused(index: places[$0.index], reason: $0.reason) }
        result.present = result.present.map { places[$0] }
        result.refused = refused.sorted { $0.index < $1.index }
        return result
    }

    /// Names a row whose key does not have its table's declared type. The leader reports all other mistakes.
    private func wrongKey(in piece: [UInt8]) -> String? {
        func text(_ range: Range<Int>?, in json: [UInt8]) -> String? {
            range.flatMap { try? JSON.decode(String.self, from: json[$0]) }
        }
        guard let members = jsonMembers(of: piece), let name = text(members["path"], in: piece),
            let path = try? ActorPath(name), let definition = self.mesh.allDefinitions.resolve(path)?.definition,
            let tables = self.hub.spec(of: definition)?.contract?.tables,
            let list = members["records"].map({ Array(piece[$0]) })
        else { return nil }
        for range in jsonElements(of: list) ?? [] {
            let record = Array(list[range])
            guard let fields = jsonMembers(of: record), let table = text(fields["table"], in: record),
                let type = tables.first(where: { $0.name == table }).flatMap({ TableKey($0.key) }),
                let key = fields["key"]
            else { continue }
            do { _ = try type.key(from: Array(record[key])) } catch {
                return "in the table \(table), \(error.description)"
            }
        }
        return nil
    }

    private func states(_ request: RoutedRequest) async throws -> Response {
        let (caller, pattern) = (request.caller, try Self.pattern(request.value("pattern") ?? ""))
        var query = StateQuery(pattern: pattern.description)
        if let after = request.value("after"), !after.isEmpty { query.after = try ActorPath(after).description }
        query.limit = try request.number("limit", in: 1...StateQuery.limitMax) ?? query.limit
        let visible = self.mesh.allDefinitions.actors.filter {
            caller.sees(namespace: $0.team) && pattern.overlaps($0.path)
        }
        if !caller.isMeshAdmin {
            // A list that leaves out some of the caller's own actors would look complete.
            for definition in visible { try self.check(caller, mayRead: definition) }
            query.definitions = Set(visible.map(\.name))
            if visible.isEmpty { return Self.response(Array(#"{"actors":[],"versions":[],"next":null}"#.utf8)) }
        }
        let (actors, next) = try await self.data.states(query)
        var json = Array(#"{"actors":["#.utf8)
        json += try self.entries(of: actors, for: caller).joined(separator: ",".utf8)
        // The versions of the type that a program has made the pattern from, oldest first.
        let type = visible.filter { pattern.lies(within: $0.path) }.max {
            $0.path.literalPrefix < $1.path.literalPrefix
        }
        json += #"],"versions":"#.utf8 + JSON.encode(type.flatMap(self.hub.spec)?.versions?.seen ?? [])
        json += #","next":"#.utf8
        return Self.response(json + JSON.encode(next.map(JSONValue.string) ?? .null) + "}".utf8)
    }

    private func entries(of actors: [ListedState], for caller: Caller) throws -> [[UInt8]] {
        let definitions = self.mesh.allDefinitions
        return try actors.map { actor in
            let spec = definitions.resolve(actor.path)?.definition.flatMap(self.hub.spec)
            let isUnmigrated = spec?.isUnmigrated(storedBy: actor.storedBy, hasKeys: actor.hasKeys) == true
            return try actor.json(showsSecrets: caller.isMeshAdmin, isUnmigrated: isUnmigrated)
        }
    }

    /// Whoever may watch a state may list it.
    private func check(_ caller: Caller, mayRead definition: ActorDefinition) throws {
        guard caller.role == .admin || self.hub.spec(of: definition)?.contract?.watchable == true else {
            throw AccessError(
                .forbidden, "only an admin may read the states of \(definition.name)",
                hint: "declare the actor as watchable")
        }
    }

    private static func pattern(_ text: String) throws -> PathPattern {
        let segments = text.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
        guard segments.count > 1, segments[0].isEmpty,
            segments.allSatisfy({ $0.count == 1 || !$0.contains(UInt8(ascii: "*")) })
        else {
            throw MeshError(
                .invalidArgument, "'pattern' must be a path in which * stands for one whole segment",
                hint: "send pattern=/carts/*, and write a * within an id as %2A")
        }
        let parts = try segments.dropFirst().enumerated().map { index, bytes in
            let segment = String(decoding: bytes, as: UTF8.self)
            return segment == "*" ? "/{p\(index)}" : try ActorPath("/" + segment).description
        }
        guard parts[0] != "/meshnode" else { throw Self.builtIn }
        return try PathPattern(parts.joined())
    }

    private func tables(_ request: RoutedRequest) async throws -> Response {
        let path = try ActorPath(request["**"])
        guard let table = request.value("table") else {
            guard request.query.isEmpty else { throw MeshError(.invalidArgument, "'after' and 'limit' need a 'table'") }
            return .json(["tables": try await self.data.tables(of: path)])
        }
        guard 1...64 ~= table.utf8.count, !table.hasPrefix("$"), !table.utf8.contains(0) else {
            throw MeshError(.invalidArgument, "'table' is not the name of a table")
        }
        let after = try request.value("after").map { text in
            guard let key = try? RowKey(json: JSON.decode(JSONValue.self, from: text.utf8)) else {
                throw MeshError(.invalidArgument, #"'after' must be a key in JSON, such as 7, "ann" or ["ann",7]"#)
            }
            return key
        }
        let limit = try request.number("limit", in: 1...1_000) ?? 100
        return Self.response(try await self.data.rows(of: path, table: table, after: after, limit: limit))
    }
}

extension PathPattern {
    /// Whether some path matches both.
    fileprivate func overlaps(_ other: PathPattern) -> Bool {
        self.shape.count == other.shape.count
            && zip(self.shape, other.shape).allSatisfy { $0 == nil || $1 == nil || $0 == $1 }
    }

    fileprivate func lies(within other: PathPattern) -> Bool {
        self.shape.count == other.shape.count && zip(self.shape, other.shape).allSatisfy { $1 == nil || $0 == $1 }
    }
}
