internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshDocuments
internal import MeshEngine
internal import MeshModels
internal import MeshRuns
internal import MeshSandbox
internal import NIOHTTP1

/// The `url` of a webhook or an MCP server, with its headers and its key.
struct ToolEndpoint: Sendable {
    let url: Endpoint
    let headers: RequestHeaders
    let keySource: APIKey.Source?

    init(_ fields: FieldReader) throws {
        self.url = try fields.required("url")
        self.keySource = try APIKey.Source(in: fields, sentTo: [self.url])
        self.headers = try RequestHeaders(fields, sentTo: self.url)
    }

    private var keyHeader: String { self.headers.keyHeader ?? "Authorization" }

    /// Equal for endpoints whose requests are equal.
    var identity: String {
        let fields =
            [self.url.url, self.keySource?.description ?? "", self.keyHeader] + self.headers.secrets.map(\.description)
        return JSONValue.array([JSONValue(encoding: fields), JSONValue(encoding: self.headers.values)]).json
    }

    /// Names the credential that its requests have, for a person.
    var credential: String? {
        self.keySource?.description ?? self.headers.credential
            ?? (self.url.credentials.isEmpty ? nil : "the credential in its URL")
    }

    /// Warns the run if the response refuses the credential.
    func reportRefusal(in response: HTTPClientResponse, by subject: String) async {
        guard response.headers.refusesCredential(at: response.status.code), let credential = self.credential else {
            return
        }
        await RefusedCredential.report(credential, by: subject, status: response.status.code)
    }

    /// The key is returned so that the request's credentials can be removed from the response. `token` replaces it.
    func request(posting body: JSONValue, token: APIKey? = nil) async throws(AgentError) -> (
        request: HTTPClientRequest, key: APIKey?
    ) {
        do throws(AgentError) {
            let key = try await self.keySource?.resolve() ?? token
            var request = HTTPClientRequest(posting: body, to: self.url, key: key, in: self.keyHeader)
            let (others, stored) = try await self.headers.add(to: &request)
            var hidden = APIKey.hiding(self.url.credentials + others, inErrors: self.url.hiddenParts, beside: key)
            hidden.sent = body
            return (request, hidden.hiding(stored: stored))
        } catch {
            guard error.has(.apiKeyMissing) else { throw error }
            throw AgentError(.toolAPIKeyMissing, "needs a key: \(error.message)", hint: error.hint)
        }
    }
}
