internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshKnowledge
internal import MeshModels
internal import MeshRuns
internal import MeshServices
internal import NIOCore
internal import NIOHTTP1

// The built-ins that make HTTP requests. The model chooses the URL, so all go through `AddressGuard`.
extension Builtin.Kind {
    static let httpRequest = Self(
        "Sends an HTTP request, and returns the status and the body.",
        [
            "method": ["type": "string", "enum": ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"]], "url": "string",
            "headers?": "object", "body?": [:],
        ]
    ) { config in
        let web = try WebAccess(config)
        return { arguments, context in
            try await web.send(
                HTTPMethod(rawValue: arguments.string(at: "method")), arguments.string(at: "url"),
                headers: arguments["headers"], body: arguments["body"], key: context.idempotencyKey
            ).json
        }
    }

    static let graphQL = Self(
        "Sends a GraphQL query.",
        ["endpoint": "string", "query": "string", "variables?": "object", "headers?": "object"]
    ) { config in
        let web = try WebAccess(config)
        return { arguments, context in
            let body: JSONValue = ["query": arguments["query"] ?? "", "variables": arguments["variables"] ?? [:]]
            return try await web.send(
                .POST, arguments.string(at: "endpoint"), headers: arguments["headers"], body: body,
                key: context.idempotencyKey
            ).json
        }
    }

    static let sendWebhook = Self("Posts JSON to a URL.", ["url": "string", "payload": [:], "headers?": "object"]) {
        config in
        let web = try WebAccess(config)
        return { arguments, context in
            try await web.send(
                .POST, arguments.string(at: "url"), headers: arguments["headers"], body: arguments["payload"],
                key: context.idempotencyKey
            ).json
        }
    }

    static let webScrape = Self(
        "Returns the text of a web page.", ["url": "string", "max_length?": ["type": "integer", "minimum": 1]]
    ) { config in
        let web = try WebAccess(config)
        return { arguments, context in
            let page = try await web.send(.GET, arguments.string(at: "url")).successful()
            var text = try page.text()
            if page.isHTML {
                text = try await HTMLPage.text(of: Array(text.utf8), guardian: context.environment.guardian)
            }
            return .string(text.clipped(to: Swift.max(0, arguments["max_length"]?.integer ?? 10_000)))
        }
    }

    static let wikipedia = Self(
        "Returns the summary of a Wikipedia article.", ["topic": "string", "language?": "string"]
    ) { config in
        let web = try WebAccess(config)
        let mirror: MeshModels.Endpoint? = try config?.optional("endpoint")
        return { arguments, _ in
            let language = arguments["language"]?.string ?? "en"
            guard language.isIdentifier(bytesMax: 16, punctuation: "-") else {
                throw AgentError(.invalidArguments, "language must be a code such as en")
            }
            let title = arguments.string(at: "topic").utf8.map { byte -> String in
                let character = byte == 0x20 ? "_" : String(Unicode.Scalar(byte))
                return character.isIdentifier(bytesMax: 1, punctuation: "_-")
                    ? character : (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
            }
            let site = try mirror ?? MeshModels.Endpoint("https://\(language).wikipedia.org")
            let url = site.appending("/api/rest_v1/page/summary/" + title.joined()).url
            let page = try await web.send(.GET, url).successful().json["content"]
            return [
                "title": page?["title"] ?? .null, "summary": page?["extract"] ?? .null,
                "url": page?["content_urls"]?["desktop"]?["page"] ?? .null,
            ]
        }
    }
}

/// The `config` that these built-ins share.
private struct WebAccess: Sendable {
    private static let managedHeaders = ["host", "content-length", "transfer-encoding", "connection"]

    private let addresses: AddressGuard
    private let bytesMax: Int

    init(_ config: FieldReader?) throws {
        self.addresses = AddressGuard(
            allowing: try config?.optional("allowed_hosts") ?? [],
            loopback: try config?.optional("allow_localhost") ?? false)
        self.bytesMax = try config?.integer("max_response_bytes", in: 1...16 << 20) ?? 1 << 20
    }

    /// A body that is no string is sent as JSON.
    func send(
        _ method: HTTPMethod, _ url: String, headers: JSONValue? = nil, body: JSONValue? = nil, key: String? = nil
    ) async throws -> WebAnswer {
        var request = HTTPClientRequest(url: url)
        request.method = method
        if let body, body != .null {
            request.body = .bytes(ByteBuffer(string: body.text))
            request.headers.add(name: "Content-Type", value: body.string == nil ? "application/json" : "text/plain")
        }
        if let key, method != .GET { request.headers.add(name: "Idempotency-Key", value: key) }
        for (name, value) in headers?.object ?? [:] {
            guard name.isIdentifier(bytesMax: 128, punctuation: "-_."), !Self.managedHeaders.contains(name.lowercased())
            else { throw AgentError(.invalidArguments, "the header '\(name.prefix(64))' cannot be set") }
            request.headers.replaceOrAdd(name: name, value: value.text)
        }
        let answer = try await self.addresses.send(request, bodyBytesMax: self.bytesMax)
        return WebAnswer(answer: answer, isWhole: answer.body.count < self.bytesMax)
    }
}

private struct WebAnswer {
    let answer: AddressGuard.Answer
    let isWhole: Bool

    var isHTML: Bool { self.answer.contentType.lowercased().contains("html") }

    func text() throws(AgentError) -> String {
        let stated = TextEncoding(ofMediaType: self.answer.contentType)
        let isMarkup = self.isHTML || self.answer.contentType.contains("xml")
        let encoding = stated ?? (isMarkup ? HTMLPage.encoding(of: self.answer.body) : nil)
        do { return try TextEncoding.decode(self.answer.body, as: encoding, isWhole: self.isWhole) } catch {
            throw AgentError(
                .toolFailed, "the page is not text, or does not name its encoding correctly: \(error.message)",
                hint: "use another source, or download it with a program")
        }
    }

    /// The request has had its effect, so its status is reported even if the body cannot be read.
    var json: JSONValue {
        let code = JSONValue.integer(self.answer.status)
        do throws(AgentError) {
            let text = try self.text()
            let parsed = (try? JSON.decode(JSONValue.self, from: text.utf8)).flatMap { $0.depth <= 32 ? $0 : nil }
            // A result that is too long loses its end, so the status must come first, and keys are sorted.
            return ["code": code, "content": parsed ?? .string(text)]
        } catch { return ["code": code, "error": .string("\(error.message); \(error.hint)")] }
    }

    func successful() throws -> Self {
        guard (200..<300).contains(self.answer.status) else {
            throw AgentError(.toolFailed, "the server answered HTTP \(self.answer.status)")
        }
        return self
    }
}
