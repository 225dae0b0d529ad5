internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshDocuments
internal import MeshModels
internal import NIOCore
internal import NIOHTTP1

/// A tool that posts its arguments to a URL.
struct WebhookTool: ExternalTool {
    private static let secretHeaders = ["authorization", "proxy-authorization", "cookie", "api-key", "x-api-key"]
    private static let managedHeaders = ["idempotency-key", "content-length", "transfer-encoding", "connection"]

    private let url: Endpoint
    private let headers: [String: String]
    private let keySource: APIKey.Source?
    private let keyHeader: String

    init(_ fields: FieldReader) throws {
        self.url = try fields.required("url")
        self.keySource = try APIKey.Source(in: fields)
        self.keyHeader = try fields.optional("api_key_header") ?? "Authorization"
        guard Self.isSettable(self.keyHeader) else {
            throw fields.error("api_key_header", "is not a header that can be set")
        }
        self.headers = try fields.optional("headers") ?? [:]
        guard let section = try fields.section("headers") else { return }
        for name in self.headers.keys.sorted() {
            guard !(Self.secretHeaders + [self.keyHeader.lowercased()]).contains(name.lowercased()) else {
                throw section.error(name, "would put a secret into the definition", hint: APIKey.Source.hint)
            }
            guard Self.isSettable(name) else { throw section.error(name, "is not a header that can be set") }
            guard try section.required(name, as: String.self).utf8.allSatisfy({ (0x20..<0x7F).contains($0) }) else {
                throw section.error(name, "must be one line of ASCII")
            }
        }
    }

    private static func isSettable(_ header: String) -> Bool {
        header.isIdentifier(bytesMax: 128, punctuation: "-_.") && !self.managedHeaders.contains(header.lowercased())
    }

    func call(
        _ arguments: JSONValue, idempotencyKey: String, timeout: Duration, using environment: ToolEnvironment
    ) async throws -> String {
        let subject = "the webhook \(self.url)"
        let key: APIKey?
        do { key = try self.keySource?.read() } catch {
            throw AgentError("tool_api_key_missing", "\(subject): \(error.message)", hint: error.hint)
        }
        return try await ToolLimits.run(subject, within: timeout) {
            var request = HTTPClientRequest(posting: arguments, to: self.url, key: key, in: self.keyHeader)
            for (name, value) in self.headers { request.headers.replaceOrAdd(name: name, value: value) }
            request.headers.add(name: "Idempotency-Key", value: idempotencyKey)
            let (status, body): (UInt, [UInt8])
            do {
                let response = try await environment.http.execute(request, deadline: .distantFuture)
                status = response.status.code
                // Reads past the limit, so that a key across the cut is still recognized.
                body = try await response.body.first(bytes: 2 * ToolLimits.resultBytesMax)
            } catch {
                let failure = NetworkFailure(error, hiding: key)
                throw AgentError("tool_unavailable", "\(subject): \(failure.message)", hint: failure.hint)
            }
            guard (200..<300).contains(status) else {
                throw AgentError(
                    "tool_failed", "\(subject) answered HTTP \(status): \(excerpt(of: body, hiding: key))",
                    hint: (300..<400).contains(status) ? "redirects are not followed; set url to the final URL" : "")
            }
            return ToolLimits.text(of: key?.redact(body, parts: false) ?? body)
        }
    }
}
