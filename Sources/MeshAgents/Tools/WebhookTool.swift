internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshDocuments
internal import MeshModels
internal import NIOCore
internal import NIOHTTP1

/// A tool that posts its arguments to a URL.
struct WebhookTool: ExternalTool {
    private let endpoint: ToolEndpoint

    init(_ fields: FieldReader) throws { self.endpoint = try ToolEndpoint(fields) }

    func call(
        _ arguments: JSONValue, idempotencyKey: String, timeout: Duration, using environment: ToolEnvironment
    ) async throws -> String {
        let subject = "the webhook \(self.endpoint.url)"
        let (prepared, key): (HTTPClientRequest, APIKey?)
        do { (prepared, key) = try self.endpoint.request(posting: arguments) } catch {
            throw AgentError(error.code, "\(subject) \(error.message)", hint: error.hint)
        }
        return try await ToolLimits.run(subject, within: timeout) {
            var request = prepared
            request.headers.add(name: "Idempotency-Key", value: idempotencyKey)
            let (status, body): (UInt, [UInt8])
            do {
                let response = try await environment.http.execute(request, deadline: .distantFuture)
                status = response.status.code
                body = try await response.body.first(bytes: ToolLimits.readBytesMax)
            } catch {
                let failure = NetworkFailure(error, hiding: key)
                throw AgentError(.toolUnavailable, "\(subject): \(failure.message)", hint: failure.hint)
            }
            guard (200..<300).contains(status) else {
                throw AgentError(
                    .toolFailed, "\(subject) answered HTTP \(status): \(excerpt(of: body, hiding: key))",
                    hint: (300..<400).contains(status) ? "redirects are not followed; set url to the final URL" : "")
            }
            return ToolLimits.text(of: key?.redact(body, parts: false) ?? body)
        }
    }
}
