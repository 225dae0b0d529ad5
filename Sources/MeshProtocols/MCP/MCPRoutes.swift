internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
package import MeshEngine
package import MeshGateway

/// The agents as tools of an MCP server, over streamable HTTP. A request says which version of MCP it uses.
package struct MCPRoutes: RouteGroup {
    private static let statelessVersion = MCPStatelessCall.version
    private static let metaPrefix = "io.modelcontextprotocol/"
    private static let capabilities: JSONValue = ["tools": [:]]

    private let engine: Engine
    private let serverInfo: JSONValue

    package init(_ engine: Engine, version: String) {
        self.engine = engine
        self.serverInfo = ["name": "meshnode", "version": .string(version)]
    }

    package func register(in routes: inout Routes) {
        routes.dialects.append(RPCDialect(root: "mcp"))
        routes.add(.post, "/mcp", label: "mcp", teams: .scoped, access: .invoke, options: .body) { request in
            let message: RPCMessage
            do throws(RPCError) { message = try RPCMessage(request.body) } catch {
                return error.response(id: error.request)
            }
            return await Self.failing(id: message.method == nil ? nil : message.id) {
                try await self.engine.checkAvailable()
                return try await self.respond(to: message, request)
            }
        }
        routes.add(.get, "/mcp", label: "mcp", teams: .scoped, access: .invoke) { request in
            guard let event = request.lastEventID, let id = request.headers[.mcpSession] else {
                throw HTTPFailure(
                    .methodNotAllowed, "method_not_allowed", "this server sends messages only in response to a POST",
                    headers: [.allow: "POST"])
            }
            return await Self.failing(id: nil) {
                try await MCPSession(id: id, service: request.agents(self.engine)).resume(after: event)
            }
        }
    }

    /// Adds what every result of the stateless version has.
    private func stateless(_ result: JSONValue) -> JSONValue {
        var fields = result.object ?? [:]
        var meta = fields["_meta"]?.object ?? [:]
        meta[Self.metaPrefix + "serverInfo"] = self.serverInfo
        (fields["_meta"], fields["resultType"]) = (.object(meta), fields["resultType"] ?? "complete")
        return .object(fields)
    }

    private static func failing(id: JSONValue?, _ body: () async throws -> Response) async -> Response {
        do { return try await body() } catch { return RPCError(reporting: error).response(id: id ?? .null) }
    }

    private func respond(to original: RPCMessage, _ request: RoutedRequest) async throws -> Response {
        let message = try Self.namingSession(original, of: request)
        let service = request.agents(self.engine)
        let header = request.headers[.mcpVersion]
        let declared = message.params["_meta"]?[Self.metaPrefix + "protocolVersion"]
        if message.method == "initialize", declared.map({ MCPSession.versions.contains($0.text) }) ?? true {
            return try self.initialize(message, service)
        }
        let isStateless = declared != nil || header == Self.statelessVersion
        if !isStateless, let header, !MCPSession.versions.contains(header) { throw Self.unsupported(header) }
        let streams = request.headers[.accept]?.contains(EventStream.contentType) == true
        do {
            guard !isStateless else { return try await self.respond(to: message, request.headers, streams, service) }
            let session = try MCPSession(id: request.headers[.mcpSession], service: service)
            return try await Self.respond(to: message, in: session, streams, service)
        } catch let refusal as MCPCall.Refusal {
            return .json(
                RPCMessage.response(
                    to: message.id ?? .null, isStateless ? self.stateless(refusal.result) : refusal.result)
            )
        }
    }

    /// Puts the agent's session into `meshnode/session`, wherever the call has named it.
    private static func namingSession(_ original: RPCMessage, of request: RoutedRequest) throws -> RPCMessage {
        guard original.method == "tools/call" else { return original }
        let given = try original.params.optionalObject("_meta") ?? [:]
        let session = try request.session(in: given, besides: given.optionalString("meshnode/session"))
        var message = original
        var params = original.params.object ?? [:]
        var meta = given.object ?? [:]
        meta["meshnode/session"] = session.map(JSONValue.string)
        params["_meta"] = .object(meta)
        message.params = .object(params)
        return message
    }

    private static func unsupported(_ version: String) -> RPCError {
        let supported = [Self.statelessVersion] + MCPSession.versions
        return RPCError(
            .unsupportedProtocolVersion,
            "the protocol version '\(version.prefix(32))' is not supported; use \(Self.statelessVersion), "
                + "or 'initialize' with \(MCPSession.versions[0])",
            data: ["supported": .array(supported.map(JSONValue.string)), "requested": "\(version.prefix(32))"])
    }

    private static func tools(of service: AgentService, _ params: JSONValue) throws -> JSONValue {
        guard try params.optionalString("cursor") == nil else {
            throw RPCError(.invalidParams, "'cursor' is not from this server, which lists all tools on one page")
        }
        return .array(MCPTool.all(of: service).map { $1.json(named: $0) })
    }

    /// A client that names only `url` cannot show a form.
    private static func canElicit(_ capabilities: JSONValue?) -> Bool {
        capabilities?["elicitation"]?.object.map { $0["form"] != nil || $0["url"] == nil } ?? false
    }

    private static func unknown(_ method: String) -> RPCError {
        RPCError(.methodNotFound, "there is no method '\(method.prefix(64))'; this server has only tools")
    }

    // MARK: With a session

    private func initialize(_ message: RPCMessage, _ service: AgentService) throws -> Response {
        guard let id = message.id else { throw RPCError(.invalidRequest, "'initialize' needs an 'id'") }
        let requested = try message.params.requiredString("protocolVersion")
        let session = MCPSession(
            version: MCPSession.versions.contains(requested) ? requested : MCPSession.versions[0],
            canElicit: Self.canElicit(message.params["capabilities"]), service: service)
        let result: JSONValue = [
            "protocolVersion": .string(session.version), "capabilities": Self.capabilities,
            "serverInfo": self.serverInfo,
        ]
        return .json(RPCMessage.response(to: id, result), headers: [.mcpSession: session.id])
    }

    private static func respond(
        to message: RPCMessage, in session: MCPSession, _ streams: Bool, _ service: AgentService
    ) async throws -> Response {
        guard let method = message.method, let id = message.id else {
            // The client need not wait for the response to these.
            try await Task {
                if message.method == nil { try await session.receive(message) }
                if message.method == "notifications/cancelled", let request = message.params["requestId"] {
                    try await session.cancel(request)
                }
            }.value
            return Response(status: .accepted)
        }
        do {
            switch method {
            case "ping": return .json(RPCMessage.response(to: id, [:]))
            case "tools/list":
                return .json(RPCMessage.response(to: id, ["tools": try self.tools(of: service, message.params)]))
            case "tools/call": return try await session.call(message.params, id: id, streams: streams)
            default: throw self.unknown(method)
            }
        } catch let error as RPCError {
            // In these versions a 404 would end the session.
            return .json(error.json(id: id))
        }
    }

    // MARK: Without a session

    private func respond(
        to message: RPCMessage, _ headers: HTTPFields, _ streams: Bool, _ service: AgentService
    ) async throws -> Response {
        guard let method = message.method else { throw RPCError(.invalidRequest, "'method' must be a string") }
        guard let id = message.id else { return Response(status: .accepted) }
        let meta = message.params["_meta"] ?? [:]
        guard let version = meta[Self.metaPrefix + "protocolVersion"]?.string,
            let capabilities = meta[Self.metaPrefix + "clientCapabilities"], capabilities.object != nil
        else {
            throw RPCError(
                .invalidParams,
                "'_meta' needs \(Self.metaPrefix)protocolVersion and \(Self.metaPrefix)clientCapabilities"
            )
        }
        try Self.check(.mcpVersion, in: headers, is: version)
        guard version == Self.statelessVersion else { throw Self.unsupported(version) }
        try Self.check(.mcpMethod, in: headers, is: method)
        var result: [String: JSONValue] = ["ttlMs": 5_000, "cacheScope": "private"]
        switch method {
        case "server/discover":
            result["supportedVersions"] = .array(([Self.statelessVersion] + MCPSession.versions).map(JSONValue.string))
            result["capabilities"] = Self.capabilities
        case "tools/list": result["tools"] = try Self.tools(of: service, message.params)
        case "tools/call":
            let name = try message.params.requiredString("name")
            try Self.check(.mcpName, in: headers, is: name)
            try Self.check(MCPTool(named: name, of: service).mirrored(message.params["arguments"] ?? [:]), in: headers)
            return try await MCPStatelessCall(
                message.params, id: id, canElicit: Self.canElicit(capabilities), service: service,
                completing: { self.stateless($0) }
            ).response(streams: streams)
        default: throw Self.unknown(method)
        }
        return .json(RPCMessage.response(to: id, self.stateless(.object(result))))
    }

    /// Proxies may route by these headers, so they must say what the body says.
    private static func check(_ name: HTTPField.Name, in headers: HTTPFields, is value: String) throws {
        let encoded = "=?base64?\(Base64.encode(Array(value.utf8)))?="
        let mayBeEncoded = name != .mcpVersion && name != .mcpMethod
        guard headers[name] == value || mayBeEncoded && headers[name] == encoded else {
            throw RPCError(.headerMismatch, "the header \(name.rawName) must be '\(value.prefix(64))', as in the body")
        }
    }

    /// A client on stdio has no headers, and `meshnode mcp` does not know the schemas.
    private static func check(_ arguments: [(header: String, value: JSONValue)], in headers: HTTPFields) throws {
        for (header, value) in arguments {
            guard let name = HTTPField.Name(header), headers[name] != nil || value != .null && headers[.stdio] == nil
            else { continue }
            guard value != .null else {
                throw RPCError(.headerMismatch, "the header \(header) has no argument in the body")
            }
            let isSameNumber = value.double != nil && headers[name].flatMap { Double($0) } == value.double
            if !isSameNumber { try Self.check(name, in: headers, is: value.text) }
        }
    }
}

extension HTTPField.Name {
    fileprivate static let mcpSession = Self("Mcp-Session-Id") ?? .eTag
    fileprivate static let mcpVersion = Self("MCP-Protocol-Version") ?? .eTag
    fileprivate static let mcpMethod = Self("Mcp-Method") ?? .eTag
    fileprivate static let mcpName = Self("Mcp-Name") ?? .eTag
    fileprivate static let stdio = Self("Meshnode-Stdio") ?? .eTag
}
