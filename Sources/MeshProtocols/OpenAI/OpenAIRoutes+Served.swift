internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshGateway

// The routes that only served models have. The node reads their `model`, and leaves the rest to the engine.
extension OpenAIRoutes {
    private static let formPartsMax = 256
    private static let servedRoutes = [
        ("/v1/embeddings", "openai_embeddings"), ("/v1/completions", "openai_completions"), ("/v1/rerank", "rerank"),
        ("/v1/audio/transcriptions", "openai_audio"), ("/v1/audio/translations", "openai_audio"),
        ("/v1/audio/speech", "openai_audio"), (AnthropicDialect.path, "anthropic_messages"),
        (AnthropicDialect.countingPath, "anthropic_messages"),
    ]

    func registerServed(in routes: inout Routes) {
        routes.dialects.append(AnthropicDialect())
        for (path, label) in Self.servedRoutes {
            routes.add(
                .post, path, label: label, teams: .scoped, access: .invoke,
                query: path.hasPrefix(AnthropicDialect.path) ? ["beta"] : [], options: .largeBody, on: self.engine
            ) { request in
                let name = try Self.model(inForm: request) ?? Self.model(of: request)
                guard case .served(let call) = try self.target(named: name, request.agents(self.engine)) else {
                    let lack = path == "/v1/embeddings" ? "has no embeddings" : "does not answer at \(path)"
                    throw MeshError(.invalidArgument, "'\(name)' is an agent, and \(lack)", hint: "name a served model")
                }
                return try await call.response(to: request, at: path)
            }
        }
    }

    /// Nil unless the body is a multipart form.
    private static func model(inForm request: RoutedRequest) throws(MeshError) -> String? {
        guard request.isForm else { return nil }
        let parameter = request.headers[.contentType]?.split(separator: "boundary=").dropFirst().first ?? ""
        let boundary = parameter.prefix { $0 != ";" }.filter { $0 != "\"" && $0 != " " }
        let delimiter = Array("--\(boundary)".utf8)
        var rest = request.body[...]
        for _ in 0..<Self.formPartsMax {
            guard let start = rest.firstRange(of: delimiter)?.upperBound else { break }
            rest = rest[start...]
            let part = rest.prefix(2_048).split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
                .dropFirst().map { String(decoding: $0.dropLast(), as: UTF8.self) }
            let headers = part.prefix { !$0.isEmpty }
            let parameters = headers.flatMap { $0.filter { $0 != "\"" && $0 != " " }.split(separator: ";") }
            if parameters.contains("name=model"), let value = part.dropFirst(headers.count + 1).first { return value }
        }
        throw MeshError(.invalidArgument, "the form has no field 'model'", hint: "GET /v1/models lists the names")
    }
}

extension RoutedRequest {
    var isForm: Bool { self.headers[.contentType]?.lowercased().hasPrefix("multipart/form-data") == true }
}

/// The keys and errors of Anthropic's Messages API.
struct AnthropicDialect: Dialect {
    static let path = "/v1/messages"
    static let countingPath = "/v1/messages/count_tokens"
    private static let keyHeader = HTTPField.Name("x-api-key") ?? .authorization

    func covers(_ path: String) -> Bool { path == Self.path || path.hasPrefix(Self.path + "/") }

    /// Its clients send their key in a header of its own, also when they list the models.
    func normalized(_ request: Request) -> Request {
        guard request.headers[.authorization] == nil, let key = request.headers[Self.keyHeader],
            self.covers(request.uri.path) || request.uri.path.hasPrefix("/v1/models")
        else { return request }
        var head = request.head
        head.headerFields[.authorization] = "Bearer " + key
        return Request(head: head, body: request.body)
    }

    func response(to failure: HTTPFailure, for request: Request, at path: String, body: () async -> [UInt8]?)
        -> Response
    { .json(Self.body(of: failure), status: failure.status, headers: failure.headers) }

    static func body(of failure: HTTPFailure) -> JSONValue {
        let type: JSONValue =
            switch failure.status.code {
            case 401: "authentication_error"
            case 403: "permission_error"
            case 404: "not_found_error"
            case 413: "request_too_large"
            case 429: "rate_limit_error"
            case 503: "overloaded_error"
            case 500...: "api_error"
            default: "invalid_request_error"
            }
        return ["type": "error", "error": ["type": type, "message": failure.openAIBody["error"]?["message"] ?? ""]]
    }
}
