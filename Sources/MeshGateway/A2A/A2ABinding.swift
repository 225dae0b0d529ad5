internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI

/// Puts A2A's results and errors into the envelopes of JSON-RPC or HTTP+JSON.
struct A2ABinding: Sendable {
    /// The id of the JSON-RPC request; nil for HTTP+JSON.
    let id: JSONValue?

    func response(_ reply: A2AReply) -> Response {
        switch reply {
        case .value(let result): return self.response(self.wrapping(result), status: .ok, headers: [:])
        case .stream(let task):
            return .eventStream { stream in
                do { try await task.write { try await stream.send(data: self.wrapping($0)) } } catch {
                    try await stream.send("error", json: self.body(of: RPCError(wrapping: error)))
                }
            }
        }
    }

    /// JSON-RPC reports the protocol's own errors with status 200.
    func response(failing thrown: any Error) -> Response {
        let error = RPCError(wrapping: thrown)
        let keepsStatus = self.id == nil || error.code == .refused || thrown is HTTPFailure
        return self.response(self.body(of: error), status: keepsStatus ? error.status : .ok, headers: error.headers)
    }

    private func response(_ body: JSONValue, status: HTTPResponse.Status, headers: HTTPFields) -> Response {
        var response = Response.json(body, status: status, headers: headers)
        if self.id == nil { response.headers[.contentType] = "application/a2a+json" }
        return response
    }

    private func wrapping(_ result: JSONValue) -> JSONValue {
        self.id.map { RPCMessage.response(to: $0, result) } ?? result
    }

    private func body(of error: RPCError) -> JSONValue {
        var error = error
        let (reason, status) = Self.names(of: error)
        let details: JSONValue = [
            [
                "@type": "type.googleapis.com/google.rpc.ErrorInfo", "reason": .string(reason),
                "domain": "a2a-protocol.org",
            ]
        ]
        error.data = details
        if let id = self.id { return error.json(id: id) }
        let fields: JSONValue = [
            "code": .integer(error.status.code), "status": .string(status), "message": .string(error.message),
            "details": details,
        ]
        return ["error": fields]
    }

    /// A2A's name for the error, and that of its `google.rpc.Code`.
    private static func names(of error: RPCError) -> (reason: String, status: String) {
        switch error.code {
        case .parse, .invalidRequest: return ("INVALID_REQUEST", "INVALID_ARGUMENT")
        case .invalidParams: return ("INVALID_PARAMS", "INVALID_ARGUMENT")
        case .methodNotFound: return ("METHOD_NOT_FOUND", "NOT_FOUND")
        case .taskNotFound: return ("TASK_NOT_FOUND", "NOT_FOUND")
        case .taskNotCancelable: return ("TASK_NOT_CANCELABLE", "FAILED_PRECONDITION")
        case .unsupportedOperation: return ("UNSUPPORTED_OPERATION", "FAILED_PRECONDITION")
        case .contentTypeNotSupported: return ("CONTENT_TYPE_NOT_SUPPORTED", "INVALID_ARGUMENT")
        case .versionNotSupported: return ("VERSION_NOT_SUPPORTED", "FAILED_PRECONDITION")
        case .internalError: return ("INTERNAL_ERROR", "INTERNAL")
        default:
            let names = [
                401: "UNAUTHENTICATED", 403: "PERMISSION_DENIED", 404: "NOT_FOUND", 429: "RESOURCE_EXHAUSTED",
                503: "UNAVAILABLE", 504: "DEADLINE_EXCEEDED",
            ]
            let name = names[error.status.code] ?? "UNKNOWN"
            return (name, name)
        }
    }
}
