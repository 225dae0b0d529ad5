internal import AsyncHTTPClient
internal import FoundationEssentials
internal import MeshAPI
internal import MeshMembership
internal import MeshModels
internal import MeshPlacement
internal import NIOCore
internal import NIOHTTP1

/// Sends a model's requests to Hugging Face, or to the endpoint that stands in for it.
struct Hub: Sendable {
    struct Answer {
        var response: HTTPClientResponse
        var commit: String?
        /// The hub names none for a small file.
        var sha256: String?
    }

    private struct Revision: Decodable { var sha: String }

    private static let redirectsMax = 5

    /// How long a request waits out a rate limit. The hub counts requests in windows of five minutes.
    var rateLimitTimeout = Duration.seconds(360)
    /// The engine is told to use only its own cache.
    let isOffline: Bool
    private let base: String
    private let token: String?
    private let http: OutboundClient
    private let replica: LocalReplica

    init(for replica: LocalReplica, http: OutboundClient) {
        let own = replica.deployment.environment
        let all = ProcessInfo.processInfo.environment.merging(own) { $1 }
        let endpoint = Self.cleaned(all["HF_ENDPOINT"]) ?? "https://huggingface.co"
        self.base = endpoint.hasSuffix("/") ? endpoint : endpoint + "/"
        // The node's token is only for the node's endpoint.
        self.token = Self.cleaned(own["HF_ENDPOINT"] == nil ? all["HF_TOKEN"] : own["HF_TOKEN"])
        self.isOffline = ["1", "on", "yes", "true"].contains(all["HF_HUB_OFFLINE"]?.lowercased() ?? "")
        self.http = http
        self.replica = replica
    }

    /// An engine that downloads a repository gets the same values as the node's own requests.
    static func cleaningVariables(of exec: ActorDefinition.Exec) -> ActorDefinition.Exec {
        let all = exec.allVariables
        let unclean = Set(["HF_TOKEN", "HF_ENDPOINT"].filter { all[$0] != Self.cleaned(all[$0]) })
        guard !unclean.isEmpty else { return exec }
        var own = Dictionary(exec.environment.map { ($0.key, $0.value) }) { $1 }
        for name in unclean { own[name] = Self.cleaned(all[name]) }
        own[Inheritance.variable] = Inheritance(text: own[Inheritance.variable]).excluding(unclean).text
        var exec = exec
        exec.environment = own.map { Label($0, $1) }.sorted()
        return exec
    }

    /// A value from a file ends with a line break, and one from an unset variable of a compose file is empty.
    private static func cleaned(_ value: String?) -> String? {
        let text = (value ?? "").filter { !$0.isWhitespace }
        return text.isEmpty ? nil : text
    }

    /// - Parameter range: the value of the `Range` header.
    func request(_ method: HTTPMethod, _ file: ModelSource.HubFile, at commit: String?, range: String? = nil)
        async throws -> Answer
    {
        try await self.request(method, "\(file.repository)/resolve/\(commit ?? file.revision)/\(file.path)", range)
    }

    /// The commit that a repository's revision names now.
    func commit(of repository: ModelSource.HubFile) async throws -> String? {
        let path = "api/models/\(repository.repository)/revision/\(repository.revision)"
        let body = try await self.request(.GET, path, nil).response.body.first(bytes: 16 << 20)
        let commit = try JSON.decode(Revision.self, from: body).sha
        return isCommit(commit) ? commit : nil
    }

    private func request(_ method: HTTPMethod, _ path: String, _ range: String?) async throws -> Answer {
        let deadline = ContinuousClock.now + self.rateLimitTimeout
        var backoff = Duration.seconds(1)
        while true {
            let answer = try await self.follow(method, self.base + path, range)
            let response = answer.response
            if [200, 206].contains(response.status.code) { return answer }
            let wait = max(response.headers.retryAfter() ?? Self.limitReset(in: response.headers) ?? .zero, backoff)
            guard response.status.code == 429, ContinuousClock.now + wait < deadline else {
                throw ReplicaFailure(self.cause(of: response))
            }
            self.replica.progress = "waiting for the hub's rate limit"
            try await Task.sleep(for: wait)
            backoff = min(backoff * 2, .seconds(30))
        }
    }

    /// Follows redirects. The hub names the commit and the checksum in its own response, before it redirects to a CDN.
    private func follow(_ method: HTTPMethod, _ first: String, _ range: String?) async throws -> Answer {
        var url = first
        var commit: String?
        var sha256: String?
        for _ in 0...Self.redirectsMax {
            var request = HTTPClientRequest(url: url)
            request.method = method
            request.headers = ["User-Agent": "meshnode", "Accept-Encoding": "identity"]
            if let range { request.headers.add(name: "Range", value: range) }
            if let token, url.hasPrefix(self.base) {
                request.headers.add(name: "Authorization", value: "Bearer \(token)")
            }
            let response: HTTPClientResponse
            do { response = try await self.http.execute(request, timeout: .seconds(60)) } catch {
                throw ReplicaFailure(NetworkFailure(error, hiding: nil).message)
            }
            let tag = response.headers.first(name: "x-linked-etag") ?? response.headers.first(name: "etag") ?? ""
            if case let tag = String(tag.split(separator: "\"").last ?? ""), isSHA256(tag) { sha256 = sha256 ?? tag }
            if let named = response.headers.first(name: "x-repo-commit"), isCommit(named) { commit = commit ?? named }
            guard 300..<400 ~= response.status.code else {
                return Answer(response: response, commit: commit, sha256: sha256)
            }
            let location = response.headers.first(name: "location") ?? ""
            url = URL(string: location, relativeTo: URL(string: url))?.absoluteString ?? location
        }
        throw ReplicaFailure("there are too many redirects")
    }

    private func cause(of response: HTTPClientResponse) -> String {
        let status = response.status.code
        let isGated = response.headers.first(name: "x-error-code") == "GatedRepo"
        let cause =
            switch status {
            case 401 where isGated:
                "the model is gated (401); ask for access on its page, and set that account's HF_TOKEN on the node"
            case 403 where isGated:
                "the model is gated (403); ask for access on its page, with the account that the token belongs to"
            case 401, 403: "access was denied (\(status)); check the name, or set HF_TOKEN on the node"
            case 404:
                "there is no such file (404); check the repository, revision and file name, "
                    + "and name the commit of a revision that has a slash"
            case 429: "the hub's rate limit (429) does not end in time"
            default: "the server answered \(status)"
            }
        guard var message = response.headers.first(name: "x-error-message") else { return cause }
        if let token { message = message.replacing(token, with: "***") }
        return "\(cause); the hub says: \(printable(String(message.prefix(400))))"
    }

    /// Reads `RateLimit: "resolvers";r=0;t=SECONDS`.
    private static func limitReset(in headers: HTTPHeaders) -> Duration? {
        let fields = (headers.first(name: "ratelimit") ?? "").split { "; ,".contains($0) }
        return fields.first { $0.hasPrefix("t=") }.flatMap { UInt32($0.dropFirst(2)) }.map { .seconds($0) }
    }
}
