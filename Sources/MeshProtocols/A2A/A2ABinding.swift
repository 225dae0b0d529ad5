internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshGateway

/// Puts A2A's results and errors into the envelopes of JSON-RPC or HTTP+JSON.
enum A2ABinding: Sendable {
    case rpc(id: JSONValue)
    case rest(mediaType: String)
    case legacyREST(A2ALegacyREST)

    private static let ownMediaType = "application/a2a+json"

    /// A2A 1.0.0 requires `application/json`, and 1.0.1 prefers its own type. A client gets the latter by naming it.
    init(restFor headers: HTTPFields) {
        let isNamed = [headers[.accept], headers[.contentType]].contains { $0?.contains(Self.ownMediaType) == true }
        self = .rest(mediaType: isNamed ? Self.ownMediaType : "application/json")
    }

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
    ///
    /// - Parameter asEvent: for a client that reads nothing but a stream after that status.
    func response(failing thrown: any Error, asEvent: Bool = false) -> Response {
        let error = thrown is HTTPFailure ? RPCError(wrapping: thrown) : RPCError(reporting: thrown)
        let body = self.body(of: error)
        let keepsStatus = [.refused, .internalError].contains(error.code)
        guard case .rpc = self, !keepsStatus, !(thrown is HTTPFailure) else {
            return self.response(body, status: error.status, headers: error.headers)
        }
        guard asEvent else { return self.response(body, status: .ok, headers: error.headers) }
        return .eventStream { try await $0.send(data: body) }
    }

    private func response(_ body: JSONValue, status: HTTPResponse.Status, headers: HTTPFields) -> Response {
        var response = Response.json(body, status: status, headers: headers)
        if case .rest(let mediaType) = self { response.headers[.contentType] = mediaType }
        return response
    }

    private func wrapping(_ result: JSONValue) -> JSONValue {
        switch self {
        case .rpc(let id): RPCMessage.response(to: id, result)
        case .rest: result
        case .legacyREST(let translation): translation.response(result)
        }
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
        let fields: JSONValue = [
            "code": .integer(error.status.code), "status": .string(status), "message": .string(error.message),
            "details": details,
        ]
        switch self {
        case .rpc(let id): return error.json(id: id)
        case .rest: return ["error": fields]
        case .legacyREST:
            // The official client raises the exception that `type` names, such as `TaskNotFoundError`.
            let type = ("_" + reason.lowercased() + "_error").lowerCamelCased
            return [
                "error": fields, "code": .integer(error.code.rawValue), "message": .string(error.message),
                "type": .string(type),
            ]
        }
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
