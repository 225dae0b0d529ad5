internal import HTTPTypes
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshMailboxes

// The rules for the messages of a browser's token.
extension MessageRoutes {
    /// Throws unless each of the request's messages calls a method that is open to browsers, in the ordinary way.
    func check(browsers message: OutgoingMessage, of request: RoutedRequest) throws {
        let chosen: [(name: HTTPField.Name, isChosen: Bool)] = [
            (.priority, message.priority != .normal), (.delay, message.delay != nil),
            (.delivery, message.delivery != .durable), (.sender, !message.sender.isEmpty),
        ]
        if let header = chosen.first(where: \.isChosen)?.name {
            throw AccessError(.forbidden, "a browser's token cannot choose \(header.rawName)", hint: "leave it out")
        }
        guard let methods = self.methods else { throw MeshError(.notFound, "this node has no actors with methods") }
        if let method = request.value("method") { return try methods.checkIsOpenToBrowsers(method, at: message.path) }
        let bodies = message.isBatch ? try request.lines().map(Array.init) : [request.body]
        // The router has counted the first.
        try request.policy.countForUser(request.credential, requests: bodies.count - 1)
        for body in bodies { try methods.check(browsersBody: body, at: message.path) }
    }
}

extension RoutedRequest {
    /// Runs a request to the mesh. A browser gets an actor's refusal as it is, and of any other error only its kind.
    func hidingFaults<Value>(_ perform: () async throws -> Value) async throws -> Value {
        do { return try await perform() } catch let error as MeshError where self.caller.browser != nil {
            throw error.forBrowser
        }
    }
}

extension MeshError {
    /// Messages name nodes, workers and code, and may quote the fault of another caller's message.
    var forBrowser: MeshError {
        guard self.cause?.isRefusal != true else { return self }
        let message =
            switch self.code {
            case .invalidArgument, .tooLarge, .unauthenticated: self.message
            case .conflict: self.accepted == .yes ? "the message has ended without a result" : self.message
            case .notFound: "there is no such actor"
            case .overloaded, .unavailable: "the actor cannot take this now"
            case .deadlineExceeded: "the actor did not answer before the deadline"
            case .handlerFailed, .internalError: "the actor could not finish this"
            }
        let hint = self.code == .handlerFailed ? "the worker's log has the cause" : ""
        return MeshError(self.code, message, hint: hint, accepted: self.accepted, retryAfter: self.retryAfter)
    }
}
