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
        var request: RoutedRequest
        var stranger: Stranger?
    }

    private static let timeout = Duration.seconds(10)
    /// Room for the largest token.
    private static let strangerBytesMax = 64 << 10

    private let authenticator: Authenticator
    private let state: Mutex<State>

    /// Throws if the request has no credential, and too many others wait for theirs.
    init(_ request: RoutedRequest, on connection: Connection) throws(MeshError) {
        let router = connection.service.router
        var state = State(request: request)
        if router.authenticator.lacksCredential(request.headers) {
            guard let place = router.strangerPlaces.take() else {
                throw MeshError(
                    .unavailable, "too many connections of this listener have not sent their token yet",
                    hint: "retry later, or ask another node", retryAfter: .seconds(1))
            }
            let allowance = ReadAllowance(bytes: Self.strangerBytesMax, on: connection.channel)
            state.stranger = Stranger(place: place, allowance: allowance, deadline: .now + Self.timeout)
        }
        self.authenticator = router.authenticator
        self.state = Mutex(state)
        if state.stranger != nil { self.watch(connection) }
    }

    /// The upgrade request, with the latest credential in it and in its headers.
    var request: RoutedRequest { self.state.withLock { $0.request } }
    /// Nil once the connection has a credential.
    var allowance: ReadAllowance? { self.state.withLock { $0.stranger?.allowance } }

    /// Takes the token of a frame. Returns the answer, and whether the requests that are open may go on under it.
    func accept(_ token: String) async throws -> (answer: [UInt8], keepsRequests: Bool) {
        var request = self.request
        let earlier = request.credential
        let isRenewal = request.headers.contains(.authorization)
        if isRenewal { try self.authenticator.policy.countOnThisNode(earlier) }
        request.headers[.authorization] = "Bearer " + token
        let head = HTTPRequest(
            method: .get, scheme: "http", authority: request.authority, path: ConnectRoutes.path,
            headerFields: request.headers)
        let credential = try await self.authenticator.credential(
            of: Request(head: head, body: RequestBody(buffer: ByteBuffer())), for: .answer)
        guard !isRenewal || credential.caller.isSamePerson(as: earlier.caller) else {
            throw AccessError(.forbidden, "this token is for another user", hint: "open a new connection with it")
        }
        (request.credential, request.acting) = (credential, nil)
        let stranger = self.state.withLock { [request] state in
            state.request = request
            return state.stranger.take()
        }
        stranger?.allowance.lift()
        request.connection.map(self.watch)
        var answer: JSONObject = ["authorized": true]
        answer["expires_in_ms"] = credential.expires.map { .integer(max(0, Int(clamping: $0) - Int(wallClock()))) }
        return (
            JSON.encode(JSONValue.object(answer)), earlier.added.isEmpty && credential.caller.covers(earlier.caller)
        )
    }

    private func watch(_ connection: Connection) {
        connection.close(unless: { [weak self] in
            guard
                let (deadline, isValid) = self?.state.withLock({
                    ($0.stranger?.deadline, $0.request.credential.isValid)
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
