internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshGateway

/// The dialect of A2A or MCP.
struct RPCDialect: Dialect {
    /// The first segment of its paths.
    let root: Substring

    func covers(_ path: String) -> Bool { path.split(separator: "/").first == self.root }

    func response(to failure: HTTPFailure, for request: Request, at path: String, body: () async -> [UInt8]?) async
        -> Response
    {
        let depth = path.split(separator: "/").count
        let isMCP = self.root == "mcp"
        var id = JSONValue.null
        if depth == (isMCP ? 1 : 2), [400, 401, 403, 429].contains(failure.status.code), let body = await body(),
            let json = try? RPCMessage.object(in: body)
        {
            id = RPCMessage.id(in: json)
        }
        if isMCP { return RPCError(wrapping: failure).response(id: id) }
        return (depth > 2 ? A2ABinding(restFor: request.headers) : .rpc(id: id)).response(failing: failure)
    }

    /// Clients of A2A and MCP append a slash to a URL, and those of A2A may write `page_size` for `pageSize`.
    func normalized(_ request: Request) -> Request {
        let path = request.uri.path
        guard self.root == "mcp" ? path == "/mcp/" : path.hasPrefix("/a2a/") else { return request }
        let query = request.uri.query?.split(separator: "&").map { pair in
            let name = pair.prefix { $0 != "=" }
            return String(name).lowerCamelCased + String(pair.dropFirst(name.count))
        }
        var head = request.head
        head.path =
            (path.hasSuffix("/") ? String(path.dropLast()) : path)
            + (query.map { "?" + $0.joined(separator: "&") } ?? "")
        return Request(head: head, body: request.body)
    }
}

extension String {
    /// The JSON name of a field of a protocol buffer.
    var lowerCamelCased: String {
        let words = self.split(separator: "_", omittingEmptySubsequences: false)
        return String(words[0]) + words.dropFirst().map { $0.prefix(1).uppercased() + String($0.dropFirst()) }.joined()
    }
}
