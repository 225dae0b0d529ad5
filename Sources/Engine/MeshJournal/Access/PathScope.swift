package import MeshCore

/// The actors that an API key or a browser's token reaches. Keys and tokens hold it, so it is a stored format.
package struct PathScope: Codable, Equatable, Sendable, CustomStringConvertible {
    /// A path in which a `*` stands for one whole segment.
    package struct Pattern: Sendable {
        /// Canonical, so a segment that is itself a star is `%2A`.
        fileprivate let text: String

        /// The pattern that matches only this path.
        package init(exactly path: ActorPath) { self.text = path.description }

        package init(_ text: String) throws(MeshError) {
            func refusal(_ reason: String) -> MeshError {
                MeshError(
                    .invalidArgument, "'\(text.prefix(200))' is not a pattern for actors: \(reason)",
                    hint: "write a path with * for a whole segment, such as /rooms/acme/*")
            }
            guard text.utf8.first == PathScope.slash else { throw refusal("it must begin with /") }
            let path: ActorPath
            do { path = try ActorPath(text) } catch { throw refusal(error.reason) }
            var canonical = ""
            for (given, segment) in zip(text.utf8.split(separator: PathScope.slash), path.segments) {
                let isWildcard = PathScope.isWildcard(given)
                guard isWildcard || !given.contains(where: "*{}".utf8.contains) else {
                    throw refusal("a segment has a brace, or a * beside other text")
                }
                canonical += isWildcard ? "/*" : "/" + segment
            }
            self.text = canonical
        }
    }

    private static let patternsMax = 32
    private static let slash = UInt8(ascii: "/")

    package let patterns: [String]

    package init(_ patterns: [Pattern]) throws(MeshError) {
        guard 1...Self.patternsMax ~= patterns.count else {
            throw MeshError(.invalidArgument, "give 1 to \(Self.patternsMax) paths, not \(patterns.count)")
        }
        self.patterns = patterns.map(\.text)
        guard let reserved = self.patterns.first(where: { ($0 + "/").hasPrefix("/meshnode/") }) else { return }
        throw MeshError(
            .invalidArgument, "only an admin reaches \(reserved)", hint: "name the paths of your own actors")
    }

    package init(parsing texts: [String]) throws(MeshError) { try self.init(texts.map(Pattern.init)) }

    package init(from decoder: any Decoder) throws { self.patterns = try [String](from: decoder) }
    package func encode(to encoder: any Encoder) throws { try self.patterns.encode(to: encoder) }

    package var description: String { self.patterns.joined(separator: ", ") }

    /// A wildcard never stands for `meshnode`.
    package func contains(_ path: ActorPath) -> Bool { !path.isReserved && self.covers(text: path.description) }

    /// Whether it contains every path of the other.
    package func covers(_ other: PathScope) -> Bool { other.patterns.allSatisfy(self.covers(text:)) }

    private func covers(text: String) -> Bool {
        let segments = text.utf8.split(separator: Self.slash)
        return self.patterns.contains { pattern in
            pattern.utf8.split(separator: Self.slash).elementsEqual(segments) { own, other in
                Self.isWildcard(own) || own.elementsEqual(other)
            }
        }
    }

    private static func isWildcard(_ segment: some Sequence<UInt8>) -> Bool { segment.elementsEqual("*".utf8) }
}
