internal import HTTPTypes
internal import HummingbirdCore
internal import Logging
internal import MeshAPI
internal import MeshGateway

/// A JSON-RPC error, with the HTTP status and headers that go with it.
struct RPCError: Error, Sendable {
    enum Code: Int {
        case parse = -32700
        case invalidRequest = -32600
        case methodNotFound = -32601
        case invalidParams = -32602
        case internalError = -32603
        /// The HTTP status says why: credentials, limits or availability.
        case refused = -32000

        // A2A.
        case taskNotFound = -32001
        case taskNotCancelable = -32002
        case unsupportedOperation = -32004
        case contentTypeNotSupported = -32005
        case versionNotSupported = -32009

        // MCP.
        case headerMismatch = -32020
        case missingClientCapability = -32021
        case unsupportedProtocolVersion = -32022
    }

    var code: Code
    var message: String
    var data: JSONValue?
    var status: HTTPResponse.Status
    var headers: HTTPFields = [:]
    /// The id of a request that was refused while it was read.
    var request = JSONValue.null

    init(_ code: Code, _ message: String, data: JSONValue? = nil, status: HTTPResponse.Status? = nil) {
        self.code = code
        self.message = message
        self.data = data
        self.status = status ?? (code == .methodNotFound || code == .taskNotFound ? .notFound : .badRequest)
    }

    /// Whatever a handler threw. The cause of an internal error goes to the log, and not to the caller.
    init(reporting error: any Error) {
        self.init(wrapping: error)
        guard self.code == .internalError else { return }
        Logger(label: "http").error("request failed", metadata: ["error": "\(error)"])
    }

    /// Whatever a handler or the middleware threw.
    init(wrapping error: any Error) {
        if let error = error as? RPCError {
            self = error
            return
        }
        let failure = HTTPFailure(unexpected: error)
        let code: Code =
            switch failure.status.code {
            case 400, 409: .invalidParams
            case 405, 408, 413, 415: .invalidRequest
            case 500: .internalError
            default: .refused
            }
        self.init(
            code, failure.hint.isEmpty ? failure.message : "\(failure.message); \(failure.hint)",
            status: failure.status)
        self.headers = failure.headers
    }

    /// `id` is null if the request's is unknown.
    func json(id: JSONValue) -> JSONValue {
        let error = JSONValue(present: [
            "code": .integer(self.code.rawValue), "message": .string(self.message), "data": self.data,
        ])
        return ["jsonrpc": "2.0", "id": id, "error": error]
    }

    func response(id: JSONValue) -> Response {
        .json(self.json(id: id), status: self.status, headers: self.headers)
    }
}
