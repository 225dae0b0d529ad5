internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import NIOCore
internal import Synchronization

/// The credential of a client's connection. The upgrade request or a first frame brings it, and later frames renew it.
final class ConnectionLogin: Sendable {
    /// A connection that has no credential yet.
    private struct Stranger {
        var place: Permits.Permit
        var allowance: ReadAllowance
        var deadline: ContinuousClock.Instant
    }

    private struct State {
        var headers: HTTPFields
        var credential: Credential
        var stranger: Stranger?
    }

    private static let timeout = Duration.seconds(10)
    /// Room for the largest token.
    private static let strangerBytesMax = 64 << 10

    let connection: Connection
    /// The `Host` header of the upgrade request.
    let authority: String?
    private let state: Mutex<State>

    /// Throws if the request has no credential, and too many others wait for theirs.
    init(_ request: RoutedRequest, on connection: Connection) throws(MeshError) {
        let router = connection.service.router
        var state = State(headers: request.headers, credential: request.credential)
        if router.authenticator.lacksCredential(request.headers) {
            guard let place = router.strangerPlaces.take() else {
                throw MeshError(
                    .unavailable, "too many connections of this listener have not sent their token yet",
                    hint: "retry later, or ask another node", retryAfter: .seconds(1))
            }
            let allowance = ReadAllowance(bytes: Self.strangerBytesMax, on: connection.channel)
            state.stranger = Stranger(place: place, allowance: allowance, deadline: .now + Self.timeout)
        }
        self.connection = connection
        self.authority = request.authority
        self.state = Mutex(state)
        if state.stranger != nil { self.watch() }
    }

    var credential: Credential { self.state.withLock { $0.credential } }
    /// The headers of the upgrade request, with the latest token in them.
    var headers: HTTPFields { self.state.withLock { $0.headers } }
    /// Nil once the connection has a credential.
    var allowance: ReadAllowance? { self.state.withLock { $0.stranger?.allowance } }

    /// Takes the token of a frame. Returns the answer, and whether the requests that are open may go on under it.
    func accept(_ token: String) async throws -> (answer: [UInt8], keepsRequests: Bool) {
        let authenticator = self.connection.service.router.authenticator
        let earlier = self.credential
        var headers = self.headers
        let isRenewal = headers.contains(.authorization)
        if isRenewal { try authenticator.policy.countOnThisNode(earlier) }
        headers[.authorization] = "Bearer " + token
        let head = HTTPRequest(
            method: .get, scheme: "http", authority: self.authority, path: ConnectRoutes.path, headerFields: headers)
        let credential = try await authenticator.credential(
            of: Request(head: head, body: RequestBody(buffer: ByteBuffer())), for: .answer)
        guard !isRenewal || credential.caller.isSamePerson(as: earlier.caller) else {
            throw AccessError(.forbidden, "this token is for another user", hint: "open a new connection with it")
        }
        let stranger = self.state.withLock { [headers] state in
            (state.headers, state.credential) = (headers, credential)
            return state.stranger.take()
        }
        stranger?.allowance.lift()
        self.watch()
        var answer: JSONObject = ["authorized": true]
        answer["expires_in_ms"] = credential.expires.map { .integer(max(0, Int(clamping: $0) - Int(wallClock()))) }
        return (
            JSON.encode(JSONValue.object(answer)), earlier.added.isEmpty && credential.caller.covers(earlier.caller)
        )
    }

    private func watch() {
        self.connection.close(unless: { [weak self] in
            guard
                let (deadline, isValid) = self?.state.withLock({
                    ($0.stranger?.deadline, $0.credential.isValid)
                })
            else { return false }
            return deadline.map { .now < $0 } ?? isValid?() ?? true
        })
    }
}

extension Caller {
    fileprivate func isSamePerson(as other: Caller) -> Bool {
        self.id == other.id && (self.browser?.user ?? "").utf8.elementsEqual((other.browser?.user ?? "").utf8)
    }

    /// Whether it may do all that the same person could do as the other.
    fileprivate func covers(_ other: Caller) -> Bool {
        self.role == other.role && self.namespace == other.namespace && self.agents == other.agents
            && (self.browser == nil) == (other.browser == nil) && self.browser?.chat == other.browser?.chat
            && (other.paths.map { self.paths?.covers($0) == true } ?? (self.paths == nil))
    }
}
