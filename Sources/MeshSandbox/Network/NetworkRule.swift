internal import MeshAPI
internal import MeshDocuments
internal import MeshModels

/// One entry of a sandbox's `network`: the prefix of URLs that programs may read, and what else they may do there.
struct NetworkRule: Sendable, Decodable {
    private static let patternsMax = 16

    let origin: Origin
    /// The segments of the path.
    let prefix: [String]
    let allowsWrites: Bool
    /// Patterns of the branches that git may update.
    let push: [String]
    let headers: RequestHeaders
    /// Whether the host may have an address that is not public. It is true only in a rule that no team can write.
    let allowsPrivate: Bool

    init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        let url: String = try fields.required("url")
        do { (self.origin, self.prefix) = try Self.parse(url) } catch {
            throw fields.error(
                "url", "is not valid: \(error.reason)", hint: "write it like https://git.example.com/team/shop.git")
        }
        self.allowsWrites = try fields.optional("write") ?? false
        self.push = try Self.patterns(in: fields)
        self.allowsPrivate =
            try fields.optional("private") ?? (fields.namespaceOfDocument == nil || self.origin.isPrivate)
        self.headers = try RequestHeaders(fields, sentTo: Endpoint(self.origin.description))
        guard self.headers.keyHeader == nil else {
            throw fields.error("api_key_header", "is not a field of a rule", hint: "name the header in 'headers'")
        }
        if let name = self.headers.values.keys.sorted().first(where: ForwardedHeaders.isReserved) {
            throw fields.error("headers", "cannot set \(name)", hint: "remove it")
        }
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
        let pushes = self.push.isEmpty ? "" : ", git push to the branches " + self.push.joined(separator: " or ")
        let access = self.allowsWrites ? "read, write" : self.push.isEmpty ? "read only" : "read"
        return
            "\(self.url) (\(access)\(pushes)\(self.headers.secrets.isEmpty ? "" : "; credentials are added for you"))"
    }

    func allowsPush(to branch: String) -> Bool { self.push.contains { Self.matches(branch, pattern: $0) } }

    /// A star stands for any text, also with slashes.
    private static func matches(_ branch: String, pattern: String) -> Bool {
        let pieces = Array(pattern.utf8).split(separator: UInt8(ascii: "*"), omittingEmptySubsequences: false)
        guard branch.utf8.starts(with: pieces[0]) else { return false }
        var rest = Array(branch.utf8).dropFirst(pieces[0].count)
        guard let last = pieces.dropFirst().last else { return rest.isEmpty }
        for piece in pieces.dropFirst().dropLast() where !piece.isEmpty {
            guard let found = rest.firstRange(of: piece) else { return false }
            rest = rest[found.upperBound...]
        }
        return rest.suffix(last.count) == last
    }

    private static func patterns(in fields: FieldReader) throws -> [String] {
        guard let value = try fields.optional("push", as: JSONValue.self), value != false else { return [] }
        let patterns = (value.array ?? [value]).map { $0.string ?? "" }
        guard patterns.count <= Self.patternsMax,
            patterns.allSatisfy({ PushCommands.isBranchName($0.replacing("*", with: "x")) && !$0.hasPrefix("refs/") })
        else {
            throw fields.error(
                "push", "must be a pattern of branches, or a list of up to \(Self.patternsMax)",
                hint: "write it like \"agent/*\", without refs/heads/")
        }
        return patterns
    }
}
