internal import NIOHTTP1

/// The head of a program's request, checked for all that does not depend on the rules.
struct ProxyRequest: Sendable {
    enum Kind {
        case read, write
        /// git's POST that only reads.
        case fetch
        /// git's read before a push. Only here does git show the text of a refusal.
        case pushDiscovery
        case push
        /// Batches of Git LFS. Each counts as a download until its body has been read.
        case lfsDownload, lfsUpload
        /// The POST with which git-lfs reads the locks before a push.
        case lfsLocks
        /// One of `LFSTransfers`.
        case lfsTransfer
    }

    static let shownBytesMax = 500
    private static let pushService = "git-receive-pack"

    let head: HTTPRequestHead
    let origin: Origin
    let target: RequestTarget
    var kind: Kind
    /// Nil if the body comes in chunks.
    let bodyBytes: Int?
    /// Its `repository` has answered this call as git's server does.
    var isOfKnownRepository = false

    /// If it `isOffered`, an LFS server has chosen its URL, which is then no part of that server's API.
    init(_ head: HTTPRequestHead, to origin: Origin, isOffered: Bool = false) throws(Refusal) {
        // TRACE would echo the rule's headers.
        guard head.method != .CONNECT, head.method != .TRACE else { throw Refusal("no rule can allow this method") }
        try ForwardedHeaders.check(ofRequest: head.headers)
        self.head = head
        self.origin = origin
        self.target = try RequestTarget(head.uri)
        let length = head.headers.first(name: "Content-Length").map { Int($0.prefix(while: \.isNumber)) ?? .max }
        self.bodyBytes = head.headers.contains(name: "Transfer-Encoding") ? nil : length ?? 0
        // PHP reads a dot in a name as an underscore.
        guard !self.target.decodedParameters.contains(where: { $0.hasPrefix("_method=") || $0.hasPrefix(".method=") })
        else { throw Refusal("the parameter _method could override its method, which no rule can allow") }
        self.kind = try Self.kind(of: head, self.target, hasBody: self.bodyBytes != 0)
        if !isOffered, [.read, .write].contains(self.kind), let kind = try Self.kindForLFS(of: head, self.target) {
            self.kind = kind
        }
    }

    var url: String { self.origin.description + self.target.text.prefix(Self.shownBytesMax) }

    var isOfLFS: Bool { [.lfsDownload, .lfsUpload, .lfsLocks, .lfsTransfer].contains(self.kind) }

    /// The repository whose `info/refs` or `info/lfs` it asks for. It lacks `.git`, which git-lfs adds to a remote's URL.
    var repository: String? {
        guard self.isBelowInfoLFS || self.target.segments.suffix(2) == ["info", "refs"] else { return nil }
        let path = self.target.segments.dropLast(self.segmentsOfGit).map { "/" + $0 }.joined()
        return self.origin.description + path.dropLast(path.hasSuffix(".git") ? 4 : 0)
    }

    var isBelowInfoLFS: Bool { self.isOfLFS && self.target.segments.dropLast(2).suffix(2) == ["info", "lfs"] }

    /// Elsewhere, a server may take a POST for a write, whatever its path ends in.
    func reachesLFSServer(under prefix: [String]) -> Bool {
        self.isBelowInfoLFS && (self.isOfKnownRepository || self.target.segments.dropLast(4).elementsEqual(prefix))
    }

    /// Its URL without the query, or that of the repository if git has sent it.
    var resource: String { self.url(of: self.target.segments.dropLast(self.segmentsOfGit)) }

    /// The URL for a rule that would allow it. A client seldom reads only one file, so for a read it is the top directory
    /// that the `prefixes` of the server's rules do not share with it.
    func suggestedURL(beside prefixes: [[String]]) -> String {
        guard self.kind == .lfsTransfer || self.kind == .read && self.segmentsOfGit == 0 else { return self.resource }
        let segments = self.target.segments
        let shared = prefixes.map { zip($0, segments).prefix { $0 == $1 }.count }.max()
        return self.url(of: shared.map { segments.prefix($0 + 1) } ?? segments.dropLast().prefix(1))
    }

    var isCompressed: Bool { !ForwardedHeaders.values(of: "content-encoding", in: self.head.headers).isEmpty }

    /// How many segments follow the repository's.
    private var segmentsOfGit: Int {
        let segments = self.target.segments
        if self.isOfLFS { return self.isBelowInfoLFS ? 4 : 2 }
        return segments.suffix(2) == ["info", "refs"] ? 2 : [.fetch, .push].contains(self.kind) ? 1 : 0
    }

    private func url(of segments: ArraySlice<String>) -> String {
        self.origin.description + segments.prefix { !$0.isEmpty }.map { "/" + $0 }.joined().prefix(Self.shownBytesMax)
    }

    /// Nil if it has nothing to do with the objects of Git LFS.
    private static func kindForLFS(of head: HTTPRequestHead, _ target: RequestTarget) throws(Refusal) -> Kind? {
        if target.segments.dropLast(2).last == LFSTransfers.segment { return .lfsTransfer }
        let types = ["accept", "content-type"].flatMap { ForwardedHeaders.values(of: $0, in: head.headers) }
        let hasType = types.contains { $0.contains(LFSBatch.mediaType) }
        let isPlain = head.method == .POST && target.query == nil && target.isPlain
        if isPlain, hasType, target.segments.suffix(2) == ["locks", "verify"] { return .lfsLocks }
        let names = target.decodedPath.split(whereSeparator: "/\\;".contains)
        let isBatch = head.method == .POST && names.contains(["lfs", "objects", "batch"] as [Substring])
        guard isBatch || hasType && names.contains("objects" as Substring) else { return nil }
        // The proxy would not know where such an answer has its credentials.
        guard isPlain, target.segments.suffix(2) == ["objects", "batch"] else {
            throw Refusal("of Git LFS's requests about objects, a rule can allow only a batch as git-lfs spells it")
        }
        return .lfsDownload
    }

    private static func kind(of head: HTTPRequestHead, _ target: RequestTarget, hasBody: Bool) throws(Refusal) -> Kind {
        if [.GET, .HEAD, .OPTIONS].contains(head.method) {
            // A server that does not expect a body would read it as the next request.
            guard !hasBody else { throw Refusal("a read cannot have a body") }
            return target.decodedParameters.contains("service=" + Self.pushService) ? .pushDiscovery : .read
        }
        let types = ForwardedHeaders.values(of: "content-type", in: head.headers)
        let service = head.method == .POST && target.query == nil ? target.segments.last : nil
        if service == Self.pushService { return .push }
        guard
            !([target.decodedPath] + target.decodedParameters + types).contains(where: { $0.contains(Self.pushService) }
            )
        else { throw Refusal("a server could take it for a push, but it is not spelled as git spells one") }
        return service == "git-upload-pack" && target.isPlain && types == ["application/x-git-upload-pack-request"]
            ? .fetch : .write
    }
}
