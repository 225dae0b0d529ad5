internal import AsyncHTTPClient
internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshJournal
internal import MeshKnowledge
internal import MeshModels
internal import MeshRuns
internal import NIOCore
internal import NIOHTTP1

/// The fields of a tool of `type: a2a`, and the requests of A2A 1.0 and 0.3 that such a tool needs.
public struct RemoteAgent: Sendable {
    /// One of the interfaces in the agent's card.
    struct Interface: Codable, Sendable {
        var url: String
        var isLegacy: Bool
        var isREST: Bool
        var tenant: String?
    }

    /// What the agent last said of a task. It is the result of a step, and so a stored format.
    struct Reply: Codable, Sendable {
        var interface: Interface
        var task: String?
        var context: String?
        /// In lower case with underscores, such as `input_required`.
        var state: String
        /// The result of a completed task, and otherwise the text of its status.
        var text: String
        /// The schema of the answer to a question, if the agent gives one.
        var schema: JSONValue?
        /// A digest that tells one question from the next.
        var status: String

        var isWorking: Bool { self.state == "submitted" || self.state == "working" }
    }

    private static let responseBytesMax = 16 << 20

    private let endpoint: ToolEndpoint

    init(_ fields: FieldReader) throws {
        // Astromesh's files name a stored connection instead, and are applied with a warning.
        guard try fields.has("url") else {
            throw fields.unsupported("type", "'a2a' is supported only with a 'url'", hint: "give the agent's address")
        }
        self.endpoint = try ToolEndpoint(fields)
    }

    var subject: String { "the A2A agent \(self.endpoint.url)" }

    /// Reads the card, and chooses the first interface of 1.0 that it lists, or else JSON-RPC of 0.3.
    func interface(using http: OutboundClient) async throws -> Interface {
        let base = self.endpoint.url
        let url = base.location.hasSuffix(".json") ? base : base.appending("/.well-known/agent-card.json")
        let card = try await self.exchange(url.url, nil, version: "1.0", isCard: true, using: http)
        let legacy: JSONValue = [
            "url": card["url"] ?? .null, "protocolBinding": card["preferredTransport"] ?? "JSONRPC",
            "protocolVersion": "0.3",
        ]
        let offers = ((card["supportedInterfaces"]?.array ?? []) + [legacy]).compactMap { offer -> Interface? in
            let version = offer["protocolVersion"]?.string ?? ""
            let binding = offer["protocolBinding"]
            guard let url = offer["url"]?.string,
                binding == "JSONRPC" || binding == "HTTP+JSON" && !version.hasPrefix("0.")
            else { return nil }
            let tenant = offer["tenant"]?.string.flatMap { $0.isEmpty ? nil : $0 }
            return Interface(url: url, isLegacy: version.hasPrefix("0."), isREST: binding != "JSONRPC", tenant: tenant)
        }
        guard let chosen = offers.first(where: { !$0.isLegacy }) ?? offers.first else {
            throw AgentError(.toolFailed, "the card of \(self.subject) offers neither JSON-RPC nor HTTP+JSON")
        }
        guard self.isOwn(chosen) else {
            let named = (try? Endpoint(chosen.url))?.description.prefix(200) ?? "an invalid URL"
            throw AgentError(
                .toolFailed, "the card of \(self.subject) names another server: \(named)",
                hint: "set the tool's url to that server")
        }
        return chosen
    }

    /// Requests carry the key, so they go to no other server.
    private func isOwn(_ interface: Interface) -> Bool {
        guard let own = URL(string: self.endpoint.url.url), let other = URL(string: interface.url) else { return false }
        return (own.scheme, own.host, own.port) == (other.scheme, other.host, other.port)
    }

    /// Returns without waiting for the task. `earlier` has the task that the message answers.
    func send(
        _ content: JSONValue, id: String, to interface: Interface, answering earlier: Reply?, using http: OutboundClient
    ) async throws -> Reply {
        let (kind, value) = content.object == nil ? ("text", JSONValue.string(content.text)) : ("data", content)
        var part = [kind: value]
        var message: [String: JSONValue] = [
            "messageId": .string(id), "role": interface.isLegacy ? "user" : "ROLE_USER",
        ]
        if interface.isLegacy { (part["kind"], message["kind"]) = (.string(kind), "message") }
        message["parts"] = [.object(part)]
        message["taskId"] = earlier?.task.map(JSONValue.string)
        message["contextId"] = earlier?.context.map(JSONValue.string)
        let options: JSONValue = interface.isLegacy ? ["blocking": false] : ["returnImmediately": true]
        return try await self.request(
            ("SendMessage", "message/send", "message:send"), ["message": .object(message), "configuration": options],
            at: interface, using: http)
    }

    func refresh(_ reply: Reply, using http: OutboundClient) async throws -> Reply {
        try await self.request(
            ("GetTask", "tasks/get", "tasks/" + Self.escaped(reply.task ?? "")), ["id": .string(reply.task ?? "")],
            at: reply.interface, using: http)
    }

    func cancel(_ reply: Reply, using http: OutboundClient) async throws {
        _ = try await self.request(
            ("CancelTask", "tasks/cancel", "tasks/\(Self.escaped(reply.task ?? "")):cancel"),
            ["id": .string(reply.task ?? "")], at: reply.interface, using: http)
    }

    private func request(
        _ name: (current: String, legacy: String, path: String), _ fields: [String: JSONValue], at interface: Interface,
        using http: OutboundClient
    ) async throws -> Reply {
        // A step does not record the credentials in a URL, so the card must tell them again.
        // A retry may have recorded the server of an earlier definition.
        let isUsable = !interface.url.contains(Redactor.placeholder) && self.isOwn(interface)
        let interface = isUsable ? interface : try await self.interface(using: http)
        var params = fields
        params["tenant"] = interface.tenant.map(JSONValue.string)
        let result: JSONValue
        if interface.isREST {
            let path = (interface.tenant.map { "/" + Self.escaped($0) } ?? "") + "/" + name.path
            result = try await self.exchange(
                Endpoint(interface.url).appending(path).url, name.current == "GetTask" ? nil : .object(params),
                version: "1.0", using: http)
        } else {
            let method = JSONValue.string(interface.isLegacy ? name.legacy : name.current)
            let response = try await self.exchange(
                interface.url, ["jsonrpc": "2.0", "id": 1, "method": method, "params": .object(params)],
                version: interface.isLegacy ? "0.3" : "1.0", using: http)
            if let error = response["error"], error != .null {
                let text = excerpt(of: (error["message"] ?? error).text.utf8, hiding: nil)
                throw AgentError(.toolFailed, "\(self.subject) refused the request: \(text)")
            }
            result = response["result"] ?? .null
        }
        return try self.reply(result["task"] ?? result["message"] ?? result, from: interface)
    }

    /// `json` is a task, or a message that answers without one.
    private func reply(_ json: JSONValue, from interface: Interface) throws -> Reply {
        var interface = interface
        interface.url = Redactor(self.endpoint.url.credentials).redact(interface.url)
        guard json["parts"] == nil else {
            return Reply(
                interface: interface, state: "completed", text: Self.text(of: [json], isResult: true), status: "")
        }
        guard let id = json["id"]?.string, let status = json["status"], let name = status["state"]?.string else {
            throw AgentError(.toolFailed, "\(self.subject) answered with neither a task nor a message")
        }
        let state = String(name.prefix(64)).lowercased().replacing("task_state_", with: "").replacing("-", with: "_")
        let artifacts = state == "completed" ? json["artifacts"]?.array ?? [] : []
        let message = status["message"] ?? .null
        return Reply(
            interface: interface, task: id, context: json["contextId"]?.string, state: state,
            text: Self.text(of: artifacts.isEmpty ? [message] : artifacts, isResult: state == "completed"),
            schema: message["metadata"]?["schema"],
            status: digest(status.canonical))
    }

    /// The parts of an artifact may be the chunks of one text, so nothing goes between them. A file has its own line.
    private static func text(of containers: [JSONValue], isResult: Bool) -> String {
        let texts = containers.map { container in
            var text = ""
            var followsFile = false
            for part in container["parts"]?.array ?? [] {
                let content = part["text"] ?? part["data"]
                if !text.isEmpty, followsFile || content == nil { text += "\n" }
                text += content?.text ?? Self.line(forFile: part["file"] ?? part, keeps: isResult)
                followsFile = content == nil
            }
            return text
        }
        return ToolLimits.text(of: Array(texts.joined(separator: "\n\n").utf8))
    }

    /// If it `keeps` an inline file, that becomes a file of the current step.
    private static func line(forFile file: JSONValue, keeps: Bool) -> String {
        if let url = (file["url"] ?? file["uri"])?.string { return url }
        guard keeps, let findings = StepFindings.current, let data = (file["raw"] ?? file["bytes"])?.string else {
            return "[a file is left out]"
        }
        let name = (file["filename"] ?? file["name"])?.string.flatMap { $0.isEmpty ? nil : $0.clipped(to: 60) }
        let type = (file["mediaType"] ?? file["mimeType"])?.string
        do { return findings.add(try ChatFile(data: data, name: name, mediaType: type, stem: "file")) } catch {
            return "[a file is left out: \(error.message)]"
        }
    }

    private static func escaped(_ segment: String) -> String {
        guard !segment.isIdentifier(bytesMax: 1_024, punctuation: "-_") else { return segment }
        return segment.utf8.map { "%" + ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }

    /// A GET if there is no body.
    private func exchange(
        _ url: String, _ body: JSONValue?, version: String, isCard: Bool = false, using http: OutboundClient
    ) async throws
        -> JSONValue
    {
        var request: HTTPClientRequest
        let key: APIKey?
        do { (request, key) = try await self.endpoint.request(posting: body ?? .null) } catch {
            throw AgentError(error.code, "\(self.subject) \(error.message)", hint: error.hint)
        }
        request.url = url
        if body == nil { (request.method, request.body) = (.GET, nil) }
        request.headers.replaceOrAdd(name: "A2A-Version", value: version)
        let (status, bytes): (UInt, [UInt8])
        do {
            let response = try await http.execute(request, deadline: .distantFuture)
            await self.endpoint.reportRefusal(in: response, by: self.subject)
            (status, bytes) = (response.status.code, try await response.body.first(bytes: Self.responseBytesMax))
        } catch {
            try Task.checkCancellation()
            let failure = NetworkFailure(error, hiding: key)
            throw AgentError(.toolUnavailable, "\(self.subject): \(failure.message)", hint: failure.hint)
                .withUnknownOutcome(if: !isCard && failure.mayHaveArrived)
        }
        guard (200..<300).contains(status) else {
            throw AgentError(
                status >= 500 || status == 429 ? "tool_unavailable" : "tool_failed",
                "\(self.subject) answered HTTP \(status): \(excerpt(of: bytes, hiding: key))"
            ).withUnknownOutcome(if: !isCard && NetworkFailure.isUnanswered(status: status))
        }
        let shown = (isCard ? key?.echoes?.redact(bytes) : key?.redact(bytes, parts: false)) ?? bytes
        guard let json = try? JSON.decode(JSONValue.self, from: shown) else {
            throw AgentError(.toolFailed, "\(self.subject) answered with invalid JSON, or with more than 16 MiB")
        }
        return json
    }
}
