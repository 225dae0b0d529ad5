internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshPlacement
internal import MeshSupport

extension RoutedRequest {
    /// Splits `PATH:retry`. A colon within the path may be written as it is.
    var actorAndVerb: (path: String, verb: String) {
        let text = self["**"]
        guard let colon = text.lastIndex(of: ":") else { return (text, "") }
        return (String(text[..<colon]), String(text[colon...].dropFirst()))
    }

    func actorPrefix() throws(MeshError) -> String { try ActorPath.prefix(self.prefix()) }

    func actorQuery() throws -> ActorQuery {
        var query = ActorQuery(prefix: try self.actorPrefix())
        if let after = self.query["after"], !after.isEmpty { query.after = try ActorPath(after).description }
        query.limit = try self.number("limit", in: 1...ActorQuery.limitMax)
        query.isOnlyStuck = try self.flag("stuck")
        if let namespace = self.caller.namespace {
            let all = self.policy.namespaces?.mesh.allDefinitions.actors ?? []
            let own = all.filter { $0.team == namespace }
            let starts = own.map(\.path.literalStart)
            query.definitions = Set(own.map(\.name))
            query.skipped = (all.map(\.path.literalStart) + ["/meshnode/"]).filter { other in
                !starts.contains { $0.hasPrefix(other) || other.hasPrefix($0) }
            }
        }
        return query
    }
}

extension PathPattern {
    /// The text with which all its paths begin.
    fileprivate var literalStart: String { String(self.description.prefix { $0 != "{" }) }
}

extension ActorPath {
    /// The start of a path in the canonical spelling, which is the one that is stored.
    static func prefix(_ text: String) throws(MeshError) -> String {
        guard !text.isEmpty else { return "" }
        var bytes = Array(text.utf8)
        if bytes.first != UInt8(ascii: "/") { bytes.insert(UInt8(ascii: "/"), at: 0) }
        var segments: [String] = []
        for segment in bytes.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false) {
            guard let decoded = percentDecodedBytes(String(decoding: segment, as: UTF8.self)) else {
                throw MeshError(
                    .invalidArgument, "the prefix has a % without two hexadecimal digits",
                    hint: "write a % itself as %25")
            }
            segments.append(percentEncoded(bytes: decoded))
        }
        let prefix = segments.joined(separator: "/")
        guard prefix.utf8.count <= Self.bytesMax else {
            throw MeshError(.invalidArgument, "a prefix has at most \(Self.bytesMax) bytes once it is percent-encoded")
        }
        return prefix
    }
}

private func percentEncoded(bytes: [UInt8]) -> String {
    bytes.map { $0 < 0x80 ? percentEncoded(String(Unicode.Scalar($0))) : "%" + String($0, radix: 16, uppercase: true) }
        .joined()
}
