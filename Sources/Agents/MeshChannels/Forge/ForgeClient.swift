internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshAgents
internal import MeshModels
internal import MeshRuns
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1

/// Sends the requests for one repository. It reads pages, and respects rate limits. The poller's tasks share it.
final class ForgeClient {
    private struct Answer {
        var json: JSONValue
        var headers: HTTPHeaders
        var bytes: Int
    }

    static let timeout = Duration.seconds(20)
    private static let answerBytesMax = 16 << 20
    private static let listBytesMax = 64 << 20
    private static let cacheBytesMax = 8 << 20
    private static let itemsMax = 10_000
    /// More than a model gets of one text.
    private static let textLengthMax = 100_000
    /// GitHub asks for this pause when it names no other, and its limits last for an hour at most.
    private static let pauses = Duration.seconds(60) ... .seconds(3_600)

    let source: TicketSource
    /// The address of the API.
    var root: String
    /// The forge's time at its latest answer, in seconds since 1970.
    private(set) var now = 0
    /// The scopes of GitHub's classic token, as its latest answer has named them.
    private(set) var scopes: [String]?
    /// When the repository was created. Gitea attributes what was imported with it to the person who imported it.
    var created = 0
    /// The token may not read GitHub's check runs, nor those of its workflows.
    var lacksChecks = false
    /// The latest label that somebody outside `config.users` has added, unless a member has labeled an issue since.
    var refusedLabel: (trouble: ChannelTrouble, at: ContinuousClock.Instant)?
    /// GitHub has refused the check runs. A refusal counts against the rate limit, so it is not asked at each poll.
    var skipsCheckRuns = false
    private let http: OutboundClient
    /// Answers with an `ETag`. GitHub does not count a request that finds one unchanged.
    private var cache: [String: Answer] = [:]
    private var limit: (token: APIKey, end: ContinuousClock.Instant)?

    init(_ source: TicketSource, http: OutboundClient) {
        self.source = source
        self.root = source.forge.api
        self.http = http
    }

    var isGitHub: Bool { self.source.forge.kind == .github }
    var advice: TokenAdvice { TokenAdvice(source: self.source, scopes: self.scopes ?? []) }

    /// A path is relative to the repository, unless it begins with `/orgs/`.
    func get(_ path: String) async throws -> JSONValue {
        Self.clipped(try await self.exchange(.GET, path, body: nil).json)
    }

    func getIfPresent(_ path: String) async throws -> JSONValue? {
        do { return try await self.get(path) } catch let failure as ForgeFailure where failure.isGone { return nil }
    }

    /// Whether a request about an issue or a pull request has failed because that was deleted or moved.
    func isMissing(_ number: Int, after failure: ForgeFailure) async throws -> Bool {
        // Gitea answers 500 for the comments of a missing issue.
        guard failure.isGone || failure.cause == .status(500) else { return false }
        return try await self.issue(number) == nil
    }

    /// Nil if it was deleted or moved.
    func issue(_ number: Int) async throws -> Issue? {
        if let json = try await self.getIfPresent("/issues/\(number)") { return Issue(json) }
        // A token that has lost its access gets 404 too.
        _ = try await self.get("")
        return nil
    }

    /// The URL to which GitHub redirects a download.
    func location(of path: String) async throws -> String {
        try await self.exchange(.GET, path, body: nil, isDownload: true).headers.first(name: "location") ?? ""
    }

    /// Asks git's server, as a push would begin. The API shows only what the token's account may do.
    func refusesPushes() async throws -> Bool {
        let token = try await self.source.forge.token.resolve()
        let basic = Base64.encode(Array("x-access-token:\(token.revealSecret())".utf8))
        var request = HTTPClientRequest(url: self.source.cloneURL + "/info/refs?service=git-receive-pack")
        request.headers = ["Authorization": "Basic \(basic)", "User-Agent": "meshnode"]
        return try await self.execute(request, hiding: token).0 == 403
    }

    @discardableResult
    func send(_ method: HTTPMethod, _ path: String, _ body: JSONValue) async throws -> JSONValue {
        try await self.exchange(method, path, body: body).json
    }

    /// The items of all pages, and the forge's time at the first.
    ///
    /// - Parameters:
    ///   - key: the field that has the items, if a page is no array.
    ///   - pages: the number of pages after which the rest is left out.
    func list(_ path: String, key: String? = nil, pages: Int? = nil) async throws -> (items: [JSONValue], time: Int) {
        // Anybody may be able to write texts so long that a page of them is too large.
        for size in [self.isGitHub ? 100 : 50, 10] {
            do { return try await self.list(path, key: key, pages: pages, size: size) } catch let failure
                as ForgeFailure
                where failure.cause == .tooLarge
            {}
        }
        return try await self.list(path, key: key, pages: pages, size: 1)
    }

    private func list(_ path: String, key: String?, pages: Int?, size: Int) async throws -> (
        items: [JSONValue], time: Int
    ) {
        let start = path + (path.contains("?") ? "&" : "?") + (self.isGitHub ? "per_page=" : "limit=") + String(size)
        var items: [JSONValue] = []
        var time: Int?
        var bytes = 0
        for page in 1...Self.itemsMax / size where bytes <= Self.listBytesMax {
            let answer: Answer
            do { answer = try await self.exchange(.GET, "\(start)&page=\(page)", body: nil) } catch let failure
                as ForgeFailure
                where failure.cause == .tooLarge && size == 1 && !path.hasSuffix("/comments")
            { continue }
            let added = ((key == nil ? answer.json : answer.json[key ?? ""])?.array ?? []).map(Self.clipped)
            time = time ?? self.now
            items += added
            bytes += min(answer.bytes, added.count * 2 * Self.textLengthMax)
            // Gitea's timeline has no link, and counts only the items of the page. An unchanged page from GitHub's
            // cache may have gained a successor.
            let hasMore =
                answer.headers["link"].contains { $0.contains("rel=\"next\"") }
                || answer.headers.first(name: "x-total-count").flatMap { Int($0) } ?? 0 > items.count
                || (self.isGitHub ? added.count == size : path.hasSuffix("/timeline"))
            if added.isEmpty || !hasMore || page == pages { return (items, time ?? self.now) }
        }
        throw ForgeFailure(
            .status(413), "the list \(path.prefix { $0 != "?" }) is too long to read",
            fix: "continue in a new issue, or rename the agent so that its channel begins at the present")
    }

    private static func clipped(_ item: JSONValue) -> JSONValue {
        guard var fields = item.object, let body = item["body"]?.string, body.utf8.count > self.textLengthMax else {
            return item
        }
        fields["body"] = .string(body.clipped(to: self.textLengthMax))
        return .object(fields)
    }

    private func exchange(_ method: HTTPMethod, _ path: String, body: JSONValue?, isDownload: Bool = false) async throws
        -> Answer
    {
        let token: APIKey
        do { token = try await self.source.forge.token.resolve() } catch {
            throw ForgeFailure(.notSent, error.message, fix: error.hint)
        }
        if let limit = self.limit, limit.token == token, limit.end > .now { throw Self.limited(.notSent) }
        let url = self.root + (path.hasPrefix("/orgs/") ? "" : "/repos/\(self.source.repository)") + path
        var request = HTTPClientRequest(posting: body ?? .null, to: try Endpoint(url), key: token, in: "Authorization")
        request.method = method
        if body == nil { request.body = nil }
        request.headers.add(name: "Accept", value: self.isGitHub ? "application/vnd.github+json" : "application/json")
        if self.isGitHub { request.headers.add(name: "X-GitHub-Api-Version", value: "2022-11-28") }
        let cached = method == .GET ? self.cache[url] : nil
        if let tag = cached?.headers.first(name: "etag") { request.headers.add(name: "If-None-Match", value: tag) }

        let (status, headers, bytes) = try await self.execute(request, hiding: token)
        self.now = headers.serverTime ?? Int(wallClock() / 1_000)
        self.scopes = headers.first(name: "x-oauth-scopes")?.split { ", ".contains($0) }.map(String.init)
        if status == 304, let cached { return cached }
        if status == 302, isDownload { return Answer(json: .null, headers: headers, bytes: 0) }
        let name = "\(method.rawValue) \(url.prefix { $0 != "?" })"
        guard bytes.count < Self.answerBytesMax else {
            throw ForgeFailure(
                .tooLarge, "\(name) got more than \(Self.answerBytesMax >> 20) MiB",
                fix: "delete the longest texts there")
        }
        let json = bytes.isEmpty ? .null : try? JSON.decode(JSONValue.self, from: bytes)
        guard (200..<300).contains(status) else {
            let reasons = [json?["message"]] + (json?["errors"]?.array ?? []).map { $0["message"] }
            let message = excerpt(of: reasons.compactMap { $0?.string }.joined(separator: "; ").utf8, hiding: token)
            if let pause = self.pause(after: status, headers, message) {
                self.limit = (token, .now + pause)
                throw Self.limited(.status(429))
            }
            throw ForgeFailure(
                status: status, message: message,
                permission: headers.first(name: "x-accepted-github-permissions").map {
                    excerpt(of: $0.utf8, hiding: token)
                },
                to: name, advice: self.advice)
        }
        guard let json else {
            throw ForgeFailure(.noAnswer, "\(name) got an answer that is not JSON", fix: "check config.url")
        }
        let answer = Answer(json: json, headers: headers, bytes: bytes.count)
        if method == .GET, headers.contains(name: "etag") { self.keep(answer, of: url) }
        return answer
    }

    private func execute(_ request: HTTPClientRequest, hiding token: APIKey) async throws -> (Int, HTTPHeaders, [UInt8])
    {
        do {
            return try await withTimeout(Self.timeout) { [http = self.http] in
                let response = try await http.execute(request, deadline: .distantFuture)
                let bytes = try await response.body.first(bytes: Self.answerBytesMax)
                return (Int(response.status.code), response.headers, bytes)
            }
        } catch {
            try Task.checkCancellation()
            let cause = error is TimedOut ? "it did not answer" : NetworkFailure(error, hiding: token).message
            throw ForgeFailure(
                .noAnswer, "\(self.source.forge.site) cannot be reached: \(cause)",
                fix: "check config.url and the server; no event is lost, and the channel tries again at each poll")
        }
    }

    private func keep(_ answer: Answer, of url: String) {
        if self.cache.values.reduce(answer.bytes, { $0 + $1.bytes + 1_024 }) > Self.cacheBytesMax { self.cache = [:] }
        self.cache[url] = answer
    }

    /// Nil unless a rate limit has refused the request.
    private func pause(after status: Int, _ headers: HTTPHeaders, _ message: String) -> Duration? {
        guard status == 403 || status == 429 else { return nil }
        if let wait = headers.retryAfter(isLimited: false) { return min(wait, Self.pauses.upperBound) }
        if headers.first(name: "x-ratelimit-remaining") == "0",
            let reset = headers.first(name: "x-ratelimit-reset").flatMap({ UInt32($0) })
        {
            return min(.seconds(max(1, Int(reset) - self.now + 1)), Self.pauses.upperBound)
        }
        return status == 429 || message.lowercased().contains("rate limit") ? Self.pauses.lowerBound : nil
    }

    private static func limited(_ cause: ForgeFailure.Cause) -> ForgeFailure {
        ForgeFailure(
            cause, "the token has reached its rate limit",
            fix: "the channel waits until the limit ends; raise config.poll, or give the agent an account of its own")
    }
}
