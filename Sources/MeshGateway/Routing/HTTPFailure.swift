internal import FoundationEssentials
package import HTTPTypes
package import HummingbirdCore
internal import MeshAPI
package import MeshCore
internal import MeshJournal
internal import NIOCore

/// An answer that is not a success: what the error body says, and the status and headers around it.
package struct HTTPFailure: Error, Sendable {
    package var status: HTTPResponse.Status
    /// Stable, for programs: a `MeshError.Code`, or one of the few that only HTTP knows.
    package var code: String
    package var message: String
    package var hint: String
    var accepted: MeshError.Accepted
    package var headers: HTTPFields
    /// What an actor's handler has said about its error.
    var details: JSONValue?

    package init(
        _ status: HTTPResponse.Status, _ code: String, _ message: String, hint: String = "",
        accepted: MeshError.Accepted = .no, headers: HTTPFields = [:]
    ) {
        self.status = status
        self.code = code
        self.message = message
        self.hint = hint
        self.accepted = accepted
        self.headers = headers
    }

    package init(_ error: MeshError) {
        let status = error.cause?.isRefusal == true ? .unprocessableContent : error.code.status
        let told = AgentError(ofMessage: error)
        self.init(status, told.code, told.message, hint: told.hint, accepted: error.accepted)
        self.details = told.details
        if status == .tooManyRequests || status == .serviceUnavailable {
            self.headers[.retryAfter] = String(wholeSeconds(error.retryAfter ?? .seconds(1)))
        }
        if status == .unauthorized { self.headers[.wwwAuthenticate] = "Bearer realm=\"meshnode\"" }
    }

    /// Whatever a handler threw. Text of errors we do not know stays in the log: it may hold what is not the
    /// caller's business.
    package init(unexpected error: any Error) {
        switch error {
        case let failure as HTTPFailure: self = failure
        case let error as MeshError: self.init(error)
        case let error as AccessError:
            self.init(
                error.code == .forbidden ? .forbidden : .tooManyRequests, error.code.rawValue, error.message,
                hint: error.hint)
            self.headers[.retryAfter] = error.retryAfter.map { String(wholeSeconds($0)) }
        case let error as ActorPathError: self.init(MeshError(.invalidArgument, error.description))
        case is CancellationError:
            self.init(
                MeshError(
                    .unavailable, "the node is shutting down", hint: "use another node, or retry when this one is back",
                    accepted: .unknown))
        default:
            self.init(
                MeshError(.internalError, "the node failed", hint: "see its log for the cause", accepted: .unknown))
        }
    }

    var response: Response {
        var headers = self.headers
        headers[.contentType] = "application/json"
        return Response(
            status: self.status, headers: headers, body: ResponseBody(byteBuffer: ByteBuffer(bytes: self.body)))
    }

    var body: [UInt8] {
        struct Body: Encodable {
            struct Failure: Encodable {
                var code: String
                var message: String
                var hint: String
                var accepted: MeshError.Accepted
                var details: JSONValue?
            }

            var error: Failure
        }
        let failure = Body.Failure(
            code: self.code, message: self.message, hint: self.hint, accepted: self.accepted, details: self.details)
        return JSON.encode(Body(error: failure))
    }
}

extension MeshError.Code {
    /// The status of an answer with this code; `docs/reference/http.md` has the table.
    var status: HTTPResponse.Status {
        switch self {
        case .invalidArgument: .badRequest
        case .unauthenticated: .unauthorized
        case .notFound: .notFound
        case .conflict: .conflict
        case .tooLarge: .contentTooLarge
        case .overloaded: .tooManyRequests
        case .unavailable: .serviceUnavailable
        case .deadlineExceeded: .gatewayTimeout
        // The mesh did its part; what it passed the message to did not (RFC 9110, 15.6.3).
        case .handlerFailed: .badGateway
        case .internalError: .internalServerError
        }
    }
}

extension Response {
    /// Keys are sorted, so that equal values have equal bytes.
    package static func json(
        _ value: some Encodable, status: HTTPResponse.Status = .ok, headers: HTTPFields = [:]
    ) -> Response {
        var headers = headers
        headers[.contentType] = "application/json"
        return Response(
            status: status, headers: headers, body: ResponseBody(byteBuffer: ByteBuffer(bytes: JSON.encode(value))))
    }

    package static func text(_ text: String, type: String = "text/plain; charset=utf-8") -> Response {
        Response(status: .ok, headers: [.contentType: type], body: ResponseBody(byteBuffer: ByteBuffer(string: text)))
    }
}

/// Rounded up and at least one: `Retry-After` knows no fractions, and 0 would invite a storm.
private func wholeSeconds(_ duration: Duration) -> Int64 {
    let (seconds, attoseconds) = duration.components
    return max(1, attoseconds > 0 ? seconds + 1 : seconds)
}
