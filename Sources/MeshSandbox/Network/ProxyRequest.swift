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
    }

    static let shownBytesMax = 500
    private static let pushService = "git-receive-pack"

    let head: HTTPRequestHead
    let origin: Origin
    let target: RequestTarget
    let kind: Kind
    /// Nil if the body comes in chunks.
    let bodyBytes: Int?

    init(_ head: HTTPRequestHead, to origin: Origin) throws(Refusal) {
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
    }

    var url: String { self.origin.description + self.target.text.prefix(Self.shownBytesMax) }

    /// The URL that a rule for it would have: that of the repository, if git has sent it.
    var resource: String {
        let segments = self.target.segments
        let ofGit = segments.suffix(2) == ["info", "refs"] ? 2 : [.fetch, .push].contains(self.kind) ? 1 : 0
        let path = segments.dropLast(ofGit).prefix { !$0.isEmpty }.map { "/" + $0 }.joined()
        return self.origin.description + path.prefix(Self.shownBytesMax)
    }

    var isCompressed: Bool { !ForwardedHeaders.values(of: "content-encoding", in: self.head.headers).isEmpty }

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
        // A server may cut the path at one of these, and so reach another resource.
        let isPlain = !target.decodedPath.utf8.contains(where: ";?#".utf8.contains)
        return service == "git-upload-pack" && isPlain && types == ["application/x-git-upload-pack-request"]
            ? .fetch : .write
    }
}
