internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshDocuments
internal import MeshModels
internal import MeshRuns
internal import NIOHTTP1

/// The `url` of a webhook or an MCP server, with its headers and its key.
struct ToolEndpoint: Sendable {
    private static let secretHeaders = ["authorization", "proxy-authorization", "cookie", "api-key", "x-api-key"]
    private static let managedHeaders = ["idempotency-key", "content-length", "transfer-encoding", "connection"]

    let url: Endpoint
    private let headers: [String: String]
    let keySource: APIKey.Source?
    private let keyHeader: String

    init(_ fields: FieldReader) throws {
        self.url = try fields.required("url")
        self.keySource = try APIKey.Source(in: fields)
        self.keyHeader = try fields.optional("api_key_header") ?? "Authorization"
        guard Self.isSettable(self.keyHeader) else {
            throw fields.error("api_key_header", "is not a header that can be set")
        }
        self.headers = try fields.optional("headers") ?? [:]
        guard let section = try fields.section("headers") else { return }
        for name in self.headers.keys.sorted() {
            guard !(Self.secretHeaders + [self.keyHeader.lowercased()]).contains(name.lowercased()) else {
                throw section.error(name, "would put a secret into the definition", hint: APIKey.Source.hint)
            }
            guard Self.isSettable(name) else { throw section.error(name, "is not a header that can be set") }
            guard try section.required(name, as: String.self).utf8.allSatisfy({ (0x20..<0x7F).contains($0) }) else {
                throw section.error(name, "must be one line of ASCII")
            }
        }
    }

    private static func isSettable(_ header: String) -> Bool {
        header.isIdentifier(bytesMax: 128, punctuation: "-_.") && !self.managedHeaders.contains(header.lowercased())
    }

    /// Equal for endpoints whose requests are equal.
    var identity: String {
        let fields = [self.url.url, self.keySource?.description ?? "", self.keyHeader]
        return JSONValue.array([JSONValue(encoding: fields), JSONValue(encoding: self.headers)]).json
    }

    /// The key is returned so that the request's credentials can be removed from the response. `token` replaces it.
    func request(posting body: JSONValue, token: APIKey? = nil) throws(AgentError) -> (
        request: HTTPClientRequest, key: APIKey?
    ) {
        let key: APIKey?
        do { key = try self.keySource?.read() ?? token } catch {
            throw AgentError(.toolAPIKeyMissing, "needs a key: \(error.message)", hint: error.hint)
        }
        var request = HTTPClientRequest(posting: body, to: self.url, key: key, in: self.keyHeader)
        var secrets = self.url.credentials
        for (name, value) in self.headers {
            let expansion = value.expandingVariables()
            secrets += expansion.values + Credentials.found(inHeader: expansion.text, named: name)
            // The HTTP client's own error would quote the value, which may be a secret.
            var expanded = expansion.text
            while expanded.last?.isWhitespace == true { expanded.removeLast() }
            guard expanded.utf8.allSatisfy({ 0x20...0x7E ~= $0 || $0 == 0x09 }) else {
                throw AgentError(
                    .invalidArgument, "a variable in the header \(name) is not one line of ASCII",
                    hint: "correct it in the node's environment")
            }
            request.headers.replaceOrAdd(name: name, value: expanded)
        }
        return (request, APIKey.hiding(secrets, inErrors: self.url.hiddenParts, beside: key))
    }
}
