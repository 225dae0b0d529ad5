internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshGateway

extension HTTPFailure {
    var openAIResponse: Response { .json(self.openAIBody, status: self.status, headers: self.headers) }

    var openAIBody: JSONValue {
        let type: JSONValue =
            switch self.status.code {
            case 401: "authentication_error"
            case 403: "permission_error"
            case 429: "rate_limit_error"
            case 500...: "server_error"
            default: "invalid_request_error"
            }
        let code =
            self.status == .tooManyRequests && self.code == "budget_exceeded"
            ? "insufficient_quota"
            : ["unauthenticated": "invalid_api_key", "overloaded": "rate_limit_exceeded"][self.code] ?? self.code
        let message = self.hint.isEmpty ? self.message : "\(self.message); \(self.hint)"
        let param: JSONValue =
            ["model_not_found": "model", "previous_response_not_found": "previous_response_id"][code] ?? .null
        return ["error": ["message": .string(message), "type": type, "param": param, "code": .string(code)]]
    }
}

extension EventStream {
    /// Sends an event without a name, as OpenAI's streams have them.
    mutating func send(data: JSONValue) async throws { try await self.write("data: \(data.json)\n\n") }

    /// The last event of a stream that has failed after its status was sent.
    mutating func send(failure error: any Error) async throws {
        try await self.send(data: HTTPFailure(unexpected: error).openAIBody)
    }
}

struct OpenAIDialect: Dialect {
    /// Whether errors on this path have OpenAI's shape. That includes OpenAI's routes that do not exist here.
    func covers(_ path: String) -> Bool {
        let segments = path.split(separator: "/", maxSplits: 2)
        return segments.count >= 2 && segments[0] == "v1"
            && ["models", "chat", "embeddings", "completions", "responses", "rerank", "audio"].contains(segments[1])
    }

    func normalized(_ request: Request) -> Request { request }

    func response(to failure: HTTPFailure, for request: Request, at path: String, body: () async -> [UInt8]?)
        -> Response
    { failure.openAIResponse }
}
