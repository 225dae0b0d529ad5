internal import MeshSupport

/// A pattern such as `/carts/{user}`, with the spelling and limits of paths on a mesh.
package struct PathPattern: Sendable {
    private let text: String
    /// Nil stands for a placeholder.
    private let segments: [Substring?]

    package init(_ text: String) throws(ActorError) {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false).dropFirst()
        self.text = text
        self.segments = parts.map { $0.count > 2 && $0.first == "{" && $0.last == "}" ? nil : $0 }
        let literals = self.segments.compactMap(\.self)
        guard text.first == "/", parts.count <= 8, parts.first != "meshnode",
            literals.allSatisfy({ !$0.isEmpty && $0.utf8.allSatisfy(isUnreserved) })
        else {
            throw ActorError(
                .invalidArgument, path: text,
                "a pattern such as /carts/{user} has up to 8 segments, each a {placeholder} or made of A-Za-z0-9._~-, "
                    + "and does not begin with /meshnode")
        }
    }

    /// Whether some path matches both patterns.
    func overlaps(_ other: Self) -> Bool {
        self.segments.count == other.segments.count
            && zip(self.segments, other.segments).allSatisfy { $0 == nil || $1 == nil || $0 == $1 }
    }

    package func path(for keys: [String]) throws(ActorError) -> String {
        let expected = self.segments.count { $0 == nil }
        guard keys.count == expected else {
            throw ActorError(.invalidArgument, path: self.text, "expected \(expected) keys, but got \(keys.count)")
        }
        var encoded = keys.map(percentEncoded)[...]
        let fits = encoded.allSatisfy { (1...128).contains($0.utf8.count) }
        let path = self.segments.map { "/" + ($0.map(String.init) ?? encoded.removeFirst()) }.joined()
        guard fits, path.utf8.count <= 512 else {
            throw ActorError(
                .invalidArgument, path: self.text,
                "a key must have 1 to 128 bytes when it is percent-encoded, and a path at most 512")
        }
        return path
    }

    /// The path with `*` for each key that is nil or missing. A given key is percent-encoded, so it is no wildcard.
    package func wildcard(for keys: [String?]) throws(ActorError) -> String {
        let missing = max(0, self.segments.count { $0 == nil } - keys.count)
        var keys = (keys + Array(repeating: nil, count: missing))[...]
        let parts = try self.path(for: keys.map { $0 ?? "x" }).split(separator: "/")
        return zip(parts, self.segments).map { $1 == nil && keys.removeFirst() == nil ? "/*" : "/\($0)" }.joined()
    }

    /// Returns the decoded keys of a path, or nil if it does not match.
    package func keys(of path: String) -> [String]? {
        let parts = path.split(separator: "/", omittingEmptySubsequences: false).dropFirst()
        guard path.first == "/", parts.count == self.segments.count else { return nil }
        var keys: [String] = []
        for (part, segment) in zip(parts, self.segments) where part != segment {
            guard segment == nil, !part.isEmpty, let key = Self.decode(part) else { return nil }
            keys.append(key)
        }
        return keys
    }

    /// Throws if a mesh would refuse the path.
    package static func check(path: String) throws(ActorError) {
        let keys = path.split(separator: "/", omittingEmptySubsequences: false).dropFirst().map(self.decode)
        guard path.first == "/", keys.count <= 8, !keys.contains(nil), path.utf8.allSatisfy({ $0 >= 0x20 }) else {
            throw ActorError(
                .invalidArgument, path: path, "a path begins with '/', and has up to 8 percent-encoded segments")
        }
        _ = try Self(String(repeating: "/{key}", count: keys.count)).path(for: keys.compactMap(\.self))
    }

    private static func decode(_ segment: Substring) -> String? {
        percentDecodedBytes(segment).map { String(decoding: $0, as: UTF8.self) }
    }
}
