internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshGateway
internal import MeshRuns
internal import MeshSupport
internal import NIOHTTP1

// Requests of commands. Every failure becomes a `CommandFailure` with its exit status.
extension NodeAPI {
    static let timeoutDefault = Duration.seconds(15)
    static let downloadSilenceMax = Duration.seconds(120)

    static let fixOfSilence =
        "the node hangs or its machine is overloaded; check its log and 'top' there, then try again"

    /// The answer to a success; anything else is thrown. `fix` is what can be done if none comes in time.
    func request(
        _ method: String, _ path: String, headers: [(String, String)] = [], body: [UInt8]? = nil,
        timeout: Duration = NodeAPI.timeoutDefault, fix: String = NodeAPI.fixOfSilence
    ) async throws -> Answer {
        do { return try await self.send(Request(method, path, headers: headers, body: body), timeout: timeout) } catch {
            throw self.failure(error, fix: fix, mayHaveActed: method != "GET")
        }
    }

    func decoded<Value: Decodable>(
        _ type: Value.Type, _ path: String, method: String = "GET", headers: [(String, String)] = [],
        body: [UInt8]? = nil,
        timeout: Duration = NodeAPI.timeoutDefault
    ) async throws -> (value: Value, bytes: [UInt8]) {
        let bytes = try await self.request(
            method, path, headers: [("Accept", "application/json")] + headers, body: body, timeout: timeout
        ).body
        return (try self.decode(type, from: bytes), bytes)
    }

    func decode<Value: Decodable>(_ type: Value.Type, from bytes: [UInt8]) throws -> Value {
        do { return try JSON.decode(type, from: bytes) } catch {
            throw CommandFailure(
                "this version cannot read the response from \(self.address.description)",
                hint: "use the same meshnode version as the node; 'meshnode version' prints it")
        }
    }

    /// Server-sent events behind `id`, or from now on, until the node ends them or falls silent.
    func follow(
        _ path: String, after id: String = "", onConnect: () -> Void = {}, onPosition: (String) -> Void = { _ in },
        _ receive: (EventParser.Event) async throws -> Void
    ) async throws {
        do {
            var stream = try await self.events(path, after: id)
            onConnect()
            while let events = try await stream.next() {
                for event in events { try await receive(event) }
                if !stream.position.isEmpty { onPosition(stream.position) }
            }
        } catch { throw self.failure(error) }
    }

    /// The server-sent events that answer a POST without a body.
    func follow(posting path: String, _ receive: (EventParser.Event) throws -> Void) async throws {
        do {
            var stream = try await self.stream(Request("POST", path, headers: [("Accept", "text/event-stream")]))
                .events()
            while let events = try await stream.next() { try events.forEach(receive) }
        } catch { throw self.failure(error) }
    }

    /// Lends the response to `read`, whatever its status.
    func post<Result>(
        _ path: String, headers: [(String, String)], body: [UInt8], read: (NodeResponse) async throws -> Result
    ) async throws -> Result {
        do { return try await read(self.open(Request("POST", path, headers: headers, body: body))) } catch {
            throw self.failure(error)
        }
    }

    /// Passes on a body of any size as it arrives. Throws if it ends early.
    func download(_ method: String, _ path: String, headers: [(String, String)] = [], _ write: ([UInt8]) throws -> Void)
        async throws
    {
        do {
            let response = try await self.stream(Request(method, path, headers: headers))
            while let bytes = try await response.next() { try write(bytes) }
        } catch let error as MeshError {
            throw error
        } catch { throw self.failure(error) }
    }

    /// Sends a body of any size as `next` produces it.
    func upload(_ method: String, _ path: String, type: String, _ next: @escaping @Sendable () throws -> [UInt8]?)
        async throws -> Answer
    {
        var request = Request(method, path, headers: [("Content-Type", type)])
        request.pieces = next
        do { return try await self.send(request, timeout: .seconds(3_600)) } catch {
            throw self.failure(error, mayHaveActed: true)
        }
    }

    /// Lends the successful response to a GET, before its body has arrived.
    func reading<Value>(_ path: String, _ read: (NodeResponse) async throws -> Value) async throws -> Value {
        do { return try await read(self.stream(Request("GET", path))) } catch let error as NodeFailure {
            throw self.failure(error)
        }
    }

    /// What the node said, in its own words.
    private func refusal(_ status: HTTPResponseStatus, _ body: [UInt8], mayHaveActed: Bool) -> CommandFailure {
        struct Body: Decodable {
            struct Failure: Decodable {
                var code: String
                var message: String
                var hint: String
                var accepted: MeshError.Accepted
                var details: RawJSON?
            }

            var error: Failure
        }
        guard let error = try? JSON.decode(Body.self, from: body).error else {
            // Somebody between, who may have given up on a node that goes on.
            let isDown = 502...504 ~= status.code
            let isLost = mayHaveActed && isDown
            var failure = CommandFailure(
                "\(self.address.description) answers \(status.code) \(status.reasonPhrase)"
                    + (isLost ? ": whether the request was accepted is unknown" : ""),
                hint: NodeAPI.hint(forStatusOfProxy: status.code) ?? "",
                status: isDown && !isLost ? .unreachable : .failed)
            failure.isLost = isLost
            return failure
        }
        // The node says why it refuses an API key or a JWT.
        let isAdminToken = self.address.token.map { !$0.hasPrefix(APIKeys.prefix) && !$0.contains(".") } ?? true
        if status == .unauthorized, isAdminToken {
            return CommandFailure(
                "\(self.address.description) requires its admin token"
                    + (self.address.token == nil ? "" : ", and the given token is wrong"),
                hint: "the token is the file admin.token in that node's data directory; pass it with "
                    + "--token-file FILE or MESHNODE_ADMIN_TOKEN, or set MESHNODE_API_KEY")
        }
        let details = error.details.map { String(decoding: $0.bytes, as: UTF8.self) }
            .flatMap { $0 == "{}" ? nil : "details: \($0)" }
        let hint = [error.hint, details ?? ""].filter { !$0.isEmpty }.map { printable($0) }.joined(separator: "\n  ")
        // An actor's refusal is final, also if its code is one that the node uses too.
        if status == .unprocessableEntity, error.accepted == .yes {
            var failure = CommandFailure(
                printable("the actor refused with \(error.code): \(error.message)"), hint: hint)
            (failure.code, failure.accepted) = (.handlerFailed, .yes)
            return failure
        }
        var message = printable(error.message)
        switch error.accepted {
        case .yes: message += " (the message was accepted)"
        case .unknown: message += " (whether the message was accepted is unknown)"
        case .no: break
        }
        let code = MeshError.Code(rawValue: error.code)
        var failure = CommandFailure(
            message, hint: hint, status: code.map(ExitStatus.init) ?? .failed)
        failure.code = code
        failure.accepted = error.accepted
        return failure
    }

    func failure(_ error: any Error, fix: String = NodeAPI.fixOfSilence, mayHaveActed: Bool = false)
        -> any Error
    {
        if error is CommandFailure || error is CancellationError { return error }
        switch error as? NodeFailure ?? .broken(error) {
        case .refused(let answer):
            var failure = self.refusal(answer.status, answer.body, mayHaveActed: mayHaveActed)
            // Not of a 503: whole seconds are more than most elections take.
            if answer.status == .tooManyRequests, let seconds = UInt16(answer.headers.first(name: "Retry-After") ?? "")
            {
                failure.retryAfter = .seconds(seconds)
            }
            return failure
        case .silent(let timeout):
            var failure = CommandFailure(
                "\(self.address.description) did not answer within \(Human.milliseconds(timeout.inSeconds * 1_000))",
                hint: fix, status: .timedOut)
            failure.isLost = mayHaveActed
            return failure
        case .tls(_, let isUntrusted):
            return CommandFailure(
                isUntrusted
                    ? "the certificate of \(self.address.description) is not trusted, has expired or names another host"
                    : "the TLS handshake with \(self.address.description) failed",
                hint: isUntrusted
                    ? "give its CA with --ca-file or MESHNODE_CA_FILE, and use a host name that it has"
                    : "a node without --tls-cert has an http:// URL",
                status: .unreachable)
        case .eventTooLarge: return CommandFailure("an event of the stream is too long")
        case .answerTooLarge:
            return CommandFailure("the answer has more than \(Self.answerBytesMax) bytes")
        case .unreachable where self.address.isOnFullDisk:
            return CommandFailure(
                "no node answers at \(self.address.description), and its disk is full",
                hint: "free some space there; a node that was running then comes back by itself", status: .unreachable)
        case .unreachable:
            return CommandFailure(
                "no node answers at \(self.address.description)",
                hint:
                    "start one with 'meshnode start' or 'meshnode dev', or give its data directory with "
                    + "--data (--data-dir where --data is the body) or its URL with --node",
                status: .unreachable)
        case .broken where mayHaveActed:
            var failure = CommandFailure(
                "the connection to \(self.address.description) broke before the answer: whether the request was accepted "
                    + "is unknown",
                hint: "for a message, send it again with the same --idempotency-key")
            failure.isLost = true
            return failure
        case .broken:
            return CommandFailure(
                "the connection to \(self.address.description) broke before the answer",
                hint: self.address.base.hasPrefix("http://")
                    ? "try again; a node with --tls-cert has an https:// URL" : "try again",
                status: .unreachable)
        }
    }
}

extension NodeAPI.Answer {
    /// The id of the message that the request was, if it was one.
    var messageID: String { self.headers.first(name: "Meshnode-Message-Id") ?? "" }
}
