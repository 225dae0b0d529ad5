internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshMailboxes
internal import NIOCore

/// Messages to actors. The path reaches `ActorPath` as it was received, with its percent-encoding.
struct MessageRoutes: RouteGroup {
    static let sendPath = "/v1/send/**"
    static let callPath = "/v1/call/**"

    let control: any NodeControl
    /// Nil for a node without workers.
    let methods: ActorMethods?

    func register(in routes: inout Routes) {
        routes.add(
            .post, Self.sendPath, label: "send", teams: .ownActor, access: .work, query: ["method"],
            options: [.body, .uninterrupted]
        ) {
            try await self.send($0, to: $0["**"])
        }
        routes.add(
            .post, Self.callPath, label: "call", teams: .ownActor, access: .work, query: ["method"], options: .body
        ) {
            try await self.call($0, to: $0["**"])
        }
    }

    private func send(_ request: RoutedRequest, to path: String) async throws -> Response {
        let message = try self.message(of: request, to: path, isCall: false)
        let receipt = try await request.hidingFaults { try await self.control.send(message) }
        let reply = MessageReply(id: receipt.id, body: [])
        return MessageAnswer(to: message, isCall: false).response(with: reply)
    }

    private func call(_ request: RoutedRequest, to path: String) async throws -> Response {
        let message = try self.message(of: request, to: path, isCall: true)
        let reply = try await request.hidingFaults { try await self.control.call(message) }
        return MessageAnswer(to: message, isCall: true).response(with: reply)
    }

    /// Checks a request of HTTP or of a client's connection, and returns its message.
    func message(of request: RoutedRequest, to path: String, isCall: Bool) throws -> OutgoingMessage {
        var message = try request.message(to: request.actor(at: path), isCall: isCall)
        let isOfBrowser = request.caller.browser != nil
        do {
            if isOfBrowser { try self.check(browsers: message, of: request) }
            guard let method = request.query["method"].map(String.init) else {
                let isBatch = message.isBatch
                try self.methods?.check(
                    bodies: { isBatch ? try request.lines().map(Array.init) : [request.body] }, at: message.path)
                return message
            }
            guard let methods = self.methods else { throw MeshError(.notFound, "this node has no actors with methods") }
            guard !message.isBatch else {
                throw MeshError(
                    .invalidArgument, "a batch cannot have 'method'",
                    hint: #"write each line as {"$method":…,"args":{…}}"#)
            }
            message.body = try methods.body(calling: method, with: message.body, at: message.path)
        } catch let error as AgentError {
            let status: HTTPResponse.Status =
                error.code == AgentError.Code.invalidInput.rawValue ? .badRequest : .notFound
            throw HTTPFailure(status, error.code, error.message, hint: isOfBrowser ? "" : error.hint)
        }
        return message
    }
}

extension RoutedRequest {
    /// System actors hold the runs and sessions of all callers.
    fileprivate func actor(at text: String) throws -> ActorPath {
        let path = try ActorPath(text)
        guard self.caller.isMeshAdmin || !path.isReserved else {
            throw AccessError(.forbidden, "only an admin may send to a path below /meshnode/")
        }
        return path
    }

    /// The message that this request is, from its headers and body.
    fileprivate func message(to path: ActorPath, isCall: Bool) throws(MeshError) -> OutgoingMessage {
        // A method without arguments needs no body.
        let needsBody = self.query["method"] == nil || !self.body.isEmpty
        if self.mediaType == "application/json", needsBody, !isJSON(self.body) {
            throw MeshError(
                .invalidArgument, "the body is not JSON, though its Content-Type says so",
                hint: "fix the body, or send it as application/octet-stream")
        }
        var message = OutgoingMessage(path: path, body: self.body)
        message.caller = self.caller.ofMessage
        message.sender = try self.text(.sender) ?? ""
        guard message.sender.utf8.first != UInt8(ascii: "/") else {
            throw MeshError(
                .invalidArgument, "Meshnode-Sender cannot begin with /, since only an actor sends under a path",
                hint: "choose a name without the slash")
        }
        message.idempotencyKey = try self.idempotencyKey()
        message.trace = self.trace
        message.timeout = try self.duration(.deadline, max: isCall ? Self.deadlineMax : Self.waitMax)
        message.waitLimit = try self.duration(.waitLimit, max: Self.deadlineMax)
        message.delay = try self.duration(.delay, max: Self.waitMax)
        if let priority = self.headers[.priority] {
            guard let priority = Envelope.Priority(name: priority) else {
                throw MeshError(.invalidArgument, "Meshnode-Priority must be high, normal or low")
            }
            message.priority = priority
        }
        if let delivery = self.headers[.delivery] {
            guard let delivery = Delivery(rawValue: delivery) else {
                throw MeshError(.invalidArgument, "Meshnode-Delivery must be durable or ephemeral")
            }
            message.delivery = delivery
        }
        if let batch = self.headers[.batch] {
            guard batch == "lines" else {
                throw MeshError(.invalidArgument, "Meshnode-Batch must be lines: each line of the body is a message")
            }
            message.body = try MessageBatch.body(of: self.lines())
            message.isBatch = true
        }
        return message
    }

    /// Those that are not empty, without what ends them.
    func lines() throws(MeshError) -> [ArraySlice<UInt8>] {
        let isJSONLines = ["x-ndjson", "ndjson", "jsonl", "jsonlines", "x-jsonlines"].contains {
            self.mediaType == "application/" + $0
        }
        var lines: [ArraySlice<UInt8>] = []
        for (number, line) in self.body.split(separator: 0x0A, omittingEmptySubsequences: false).enumerated() {
            var line = line.last == 0x0D ? line.dropLast() : line
            if line.starts(with: TextEncoding.byteOrderMark) { line = line.dropFirst(TextEncoding.byteOrderMark.count) }
            guard !line.isEmpty else { continue }
            if isJSONLines, !isJSON(Array(line)) {
                throw MeshError(
                    .invalidArgument, "line \(number + 1) is not JSON, though the Content-Type says so",
                    hint: "fix the line, or send the batch as text/plain")
            }
            lines.append(line)
            // More are refused by their number, and need not be read.
            if lines.count > MessageBatch.countMax { break }
        }
        return lines
    }
}
