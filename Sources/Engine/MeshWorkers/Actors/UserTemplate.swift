package import MeshCore

/// The end user of each actor of a class, as a text with the parameters of its path: `{tenant}/{customer}`.
package struct UserTemplate: Sendable {
    private enum Part {
        case literal([UInt8])
        /// The position of a parameter among the path's segments.
        case segment(Int)
    }

    /// A name that fits in more ways is searched among all actors of the class.
    private static let readingsMax = 16

    private let pattern: PathPattern
    private let parts: [Part]

    package init(_ text: String, over pattern: PathPattern) throws(MeshError) {
        var parts: [Part] = []
        var rest = Array(text.utf8)[...]
        while !rest.isEmpty {
            let literal = rest.prefix { $0 != UInt8(ascii: "{") && $0 != UInt8(ascii: "}") }
            rest = rest.dropFirst(literal.count)
            if !literal.isEmpty { parts.append(.literal(Array(literal))) }
            guard let brace = rest.popFirst() else { break }
            let name = rest.prefix { $0 != UInt8(ascii: "}") }
            guard brace == UInt8(ascii: "{"), name.count < rest.count,
                let place = pattern.segments.firstIndex(of: .placeholder(String(decoding: name, as: UTF8.self)))
            else {
                throw MeshError(
                    .invalidArgument, "the user '\(text.prefix(64))' has braces around no parameter of \(pattern)",
                    hint: "write a parameter of the path as {name}")
            }
            parts.append(.segment(place))
            rest = rest.dropFirst(name.count + 1)
        }
        guard (1...256).contains(text.utf8.count) else {
            throw MeshError(.invalidArgument, "the user of \(pattern) must have 1 to 256 bytes")
        }
        (self.pattern, self.parts) = (pattern, parts)
    }

    /// Nil for a path of another class.
    package func user(of path: ActorPath) -> String? {
        guard self.pattern.matches(path) else { return nil }
        let segments = path.segments
        let bytes = self.parts.flatMap { part -> [UInt8] in
            switch part {
            case .literal(let text): text
            case .segment(let place): Self.decoded(segments[place])
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Texts with which the paths of a user's actors begin. Paths of other users may begin with them too.
    package func prefixes(of user: String) -> [String] {
        var readings: [(values: [Int: ArraySlice<UInt8>], rest: ArraySlice<UInt8>)] = [([:], Array(user.utf8)[...])]
        for (number, part) in self.parts.enumerated() {
            readings = readings.flatMap { values, rest -> [([Int: ArraySlice<UInt8>], ArraySlice<UInt8>)] in
                switch part {
                case .literal(let text): return rest.starts(with: text) ? [(values, rest.dropFirst(text.count))] : []
                case .segment(let place):
                    return rest.indices.filter { self.mayFollow(number, rest[($0 + 1)...]) }.map { last in
                        (values.merging([place: rest[...last]]) { first, _ in first }, rest[(last + 1)...])
                    }
                }
            }
            guard readings.count <= Self.readingsMax else { return [self.pattern.prefix] }
        }
        return Set(readings.filter(\.rest.isEmpty).compactMap { self.prefix(with: $0.values) }).sorted()
    }

    private func mayFollow(_ number: Int, _ rest: ArraySlice<UInt8>) -> Bool {
        guard number + 1 < self.parts.count else { return rest.isEmpty }
        if case .literal(let text) = self.parts[number + 1] { return rest.starts(with: text) }
        return true
    }

    /// The path up to its first unknown parameter. Nil if no path has these values.
    private func prefix(with values: [Int: ArraySlice<UInt8>]) -> String? {
        var text = ""
        for (place, segment) in self.pattern.segments.enumerated() {
            if case .literal(let literal) = segment {
                text += "/" + literal
                continue
            }
            guard let value = values[place] else { return text + "/" }
            let escaped = value.map { "%" + String(Int($0) + 256, radix: 16).dropFirst() }.joined()
            guard let canonical = try? ActorPath("/" + escaped) else { return nil }
            text += canonical.description
        }
        return text
    }

    /// In a canonical segment, each `%` has its two digits.
    private static func decoded(_ segment: Substring) -> [UInt8] {
        let pieces = segment.split(separator: "%", omittingEmptySubsequences: false)
        return Array(pieces[0].utf8)
            + pieces.dropFirst().flatMap { [UInt8($0.prefix(2), radix: 16) ?? 0] + $0.dropFirst(2).utf8 }
    }
}
