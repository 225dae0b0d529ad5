internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshDocuments
internal import MeshModels
internal import MeshRuns
internal import NIOHTTP1

/// One entry of a sandbox's `network`: the prefix of URLs that programs may read, and what else they may do there.
struct NetworkRule: Sendable {
    let origin: Origin
    /// The segments of the path.
    let prefix: [String]
    let allowsWrites: Bool
    var push: PushPatterns
    /// Whether the host may have an address that is not public. It is true only in a rule that no team can write.
    let allowsPrivate: Bool
    /// A ticket's rule has its channel's token instead of headers.
    private(set) var token: APIKey.Source?
    private var headers: RequestHeaders?

    init(_ fields: FieldReader) throws {
        let url: String = try fields.required("url")
        do { (self.origin, self.prefix) = try Self.parse(url) } catch {
            throw fields.error(
                "url", "is not valid: \(error.reason)", hint: "write it like https://git.example.com/team/shop.git")
        }
        self.allowsWrites = try fields.optional("write") ?? false
        self.push = try PushPatterns(in: fields)
        self.allowsPrivate =
            try fields.optional("private") ?? (fields.namespaceOfDocument == nil || self.origin.isPrivate)
        let headers = try RequestHeaders(fields, sentTo: Endpoint(self.origin.description))
        guard headers.keyHeader == nil else {
            throw fields.error("api_key_header", "is not a field of a rule", hint: "name the header in 'headers'")
        }
        if let name = headers.values.keys.sorted().first(where: ForwardedHeaders.isReserved) {
            throw fields.error("headers", "cannot set \(name)", hint: "remove it")
        }
        self.headers = headers
    }

    init(_ ticket: TicketRepository) throws(AgentError) {
        guard let (origin, prefix) = try? Self.parse(ticket.url), !prefix.isEmpty,
            let push = PushPatterns(only: ticket.branch)
        else {
            throw AgentError(
                .toolUnavailable, "the rule {ticket: true} cannot use the URL or the branch of this session's ticket",
                hint: "check the channel's url and repositories")
        }
        (self.origin, self.prefix, self.push) = (origin, prefix, push)
        self.allowsWrites = false
        self.allowsPrivate = ticket.allowsPrivate
        self.token = ticket.token
    }

    /// For one transfer that the LFS server of a ticket has offered outside the repository. It has no token.
    init(storageAt origin: Origin, of ticket: NetworkRule) {
        (self.origin, self.prefix, self.push) = (origin, [], ticket.push)
        self.allowsWrites = false
        // The channel vouches for its own host, and not for the rest of the node's network.
        self.allowsPrivate = ticket.allowsPrivate && origin.host == ticket.origin.host
    }

    static func parse(_ url: String) throws(Refusal) -> (origin: Origin, prefix: [String]) {
        let parts = url.split(separator: "://", maxSplits: 1)
        guard parts.count == 2, case let scheme = parts[0].lowercased(), ["http", "https"].contains(scheme) else {
            throw Refusal("it must begin with http:// or https://")
        }
        guard !url.contains(where: "*?#{".contains), url.utf8.count <= 1_024 else {
            throw Refusal("it is a prefix of up to 1,024 bytes, without wildcards, variables or a query")
        }
        let authority = parts[1].prefix { $0 != "/" }
        guard let origin = Origin(isSecure: scheme == "https", authority: authority) else {
            throw Refusal("it needs an ASCII host name or a plain address, with an optional port and no credentials")
        }
        let path = parts[1][authority.endIndex...]
        let prefix = try RequestTarget(path.hasSuffix("/") ? String(path) : path + "/").segments.dropLast()
        guard !prefix.contains("") else { throw Refusal("its path has an empty segment") }
        return (origin, Array(prefix))
    }

    var url: String { ([self.origin.description] + self.prefix).joined(separator: "/") }

    /// For the model.
    var summary: String {
        let branches = self.push.patterns.joined(separator: " or ")
        let pushes = self.push.isEmpty ? "" : ", git push to the branches " + branches
        let access = self.allowsWrites ? "read, write" : self.push.isEmpty ? "read only" : "read"
        let hasSecrets = self.headers?.secrets.isEmpty == false
        return "\(self.url) (\(access)\(pushes)\(hasSecrets ? "; credentials are added for you" : ""))"
    }

    /// Names the credential that the rule adds, for a person.
    var credential: String? { self.token?.description ?? self.headers?.credential }

    /// Its credentials, as another rule would have to write them. A value that is written out may be a secret itself.
    var suggestedHeaders: String? {
        guard let headers = self.headers else { return "Authorization: \"Basic ${secret:NAME}\"" }
        let named = headers.values.filter { Self.onlyNamesSecret($0.value) }.sorted { $0.key < $1.key }
        return named.isEmpty ? nil : named.map { "\($0): \(JSONValue.string($1).json)" }.joined(separator: ", ")
    }

    /// Whether it has the form `[scheme ]${secret:NAME}`.
    private static func onlyNamesSecret(_ value: String) -> Bool {
        let scheme = value.prefix { $0.isASCII && $0.isLetter }
        let start = scheme.isEmpty ? "${secret:" : scheme + " ${secret:"
        guard scheme.count <= 10, value.hasPrefix(start), value.hasSuffix("}") else { return false }
        return String(value.dropFirst(start.count).dropLast()).isIdentifier(bytesMax: 256, punctuation: "-_./")
    }

    func covers(_ request: ProxyRequest) -> Bool {
        self.origin == request.origin && request.target.starts(with: self.prefix)
    }

    /// The headers for one request, and the secrets in them.
    func addedHeaders() async throws(AgentError) -> (headers: HTTPHeaders, secrets: [String]) {
        var request = HTTPClientRequest(url: self.url)
        request.headers.add(name: "Host", value: self.origin.authority)
        if let token = try await self.token?.resolve().revealSecret() {
            let basic = Base64.encode(Array("x-access-token:\(token)".utf8))
            request.headers.add(name: "Authorization", value: "Basic " + basic)
            return (request.headers, [token, basic])
        }
        let found = try await self.headers?.add(to: &request)
        return (request.headers, found.map { $0.others + $0.stored } ?? [])
    }
}
