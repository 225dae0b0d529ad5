internal import MeshSupport

/// The path and the query of a request. It has no segment that a server could read as a step out of its directory.
struct RequestTarget: Sendable {
    private static let bytesMax = 16 << 10
    private static let decodingsMax = 3
    /// With the characters that Unicode's normalization turns into them.
    private static let dots = Set(".\u{2024}\u{2025}\u{FE30}\u{FE52}\u{FF0E}".unicodeScalars)
    private static let separators = Set("/\\;?#\u{FE68}\u{FF0F}\u{FF3C}".unicodeScalars)

    /// As they are written.
    private(set) var segments: [String]
    let query: String?
    /// The path in lowercase, as a chain of servers would read it if each decoded it.
    let decodedPath: String

    init(_ text: String) throws(Refusal) {
        guard text.utf8.count <= Self.bytesMax else {
            throw Refusal("the URL is longer than \(Self.bytesMax >> 10) KiB")
        }
        let ascii = text.unicodeScalars.map { $0.isASCII ? String($0) : percentEncoded(String($0)) }.joined()
        guard ascii.hasPrefix("/"), ascii.utf8.allSatisfy({ 0x21...0x7E ~= $0 }), !ascii.contains("#") else {
            throw Refusal("a path must begin with '/', and have no spaces and no '#'")
        }
        let parts = ascii.split(separator: "?", maxSplits: 1, omittingEmptySubsequences: false)
        self.query = parts.dropFirst().first.map(String.init)
        self.segments = parts[0].dropFirst().split(separator: "/", omittingEmptySubsequences: false).map(String.init)
        guard percentDecodedBytes(parts[0]) != nil, let decoded = Self.fullyDecoded(parts[0]),
            !decoded.utf8.contains(where: { $0 < 0x20 })
        else { throw Refusal("the path has a control character, or is not percent-encoded UTF-8") }
        guard !decoded.unicodeScalars.split(whereSeparator: Self.separators.contains).contains(where: Self.isDots)
        else {
            throw Refusal("a server could read a part of the path as '.' or '..'")
        }
        self.decodedPath = decoded.lowercased()
    }

    var path: String { "/" + self.segments.joined(separator: "/") }
    var text: String { self.path + (self.query.map { "?" + $0 } ?? "") }

    /// A server may cut the path at one of these characters, and so reach another resource.
    var isPlain: Bool { !self.decodedPath.utf8.contains(where: ";?#".utf8.contains) }

    /// The query's pairs in lowercase, decoded like the path.
    var decodedParameters: [String] {
        (self.query ?? "").split { $0 == "&" || $0 == ";" }.map { (Self.fullyDecoded($0) ?? String($0)).lowercased() }
    }

    func starts(with prefix: [String]) -> Bool {
        Self.names(in: self.segments).starts(with: Self.names(in: prefix)) {
            percentDecodedBytes($0.text) == percentDecodedBytes($1.text)
        }
    }

    /// A server that does not decode paths would take another spelling of the prefix for another directory.
    func respelled(with prefix: [String]) -> RequestTarget {
        var names = Self.names(in: self.segments)
        for (index, name) in Self.names(in: prefix).enumerated() { names[index].text = name.text }
        var target = self
        let path = names.map { $0.separator + $0.text }.joined()
        target.segments = path.dropFirst().split(separator: "/", omittingEmptySubsequences: false).map(String.init)
        return target
    }

    /// Each with what precedes it. npm asks for a package as `@scope%2fname`, and for its files below `@scope/name`.
    private static func names(in segments: [String]) -> [(separator: String, text: String)] {
        segments.flatMap { segment -> [(separator: String, text: String)] in
            guard segment.hasPrefix("@") || segment.hasPrefix("%40"),
                let slash = segment.firstRange(of: "%2f") ?? segment.firstRange(of: "%2F")
            else { return [("/", segment)] }
            let (scope, name) = (segment[..<slash.lowerBound], segment[slash.upperBound...])
            return [("/", String(scope)), (String(segment[slash]), String(name))]
        }
    }

    /// Windows ignores the spaces at the end of a name.
    private static func isDots(_ name: Substring.UnicodeScalarView) -> Bool {
        name.contains(where: Self.dots.contains) && name.allSatisfy { Self.dots.contains($0) || $0 == " " }
    }

    /// A `%` without its digits stays. Nil if the result is not UTF-8, or is encoded too many times.
    private static func fullyDecoded(_ text: Substring) -> String? {
        var bytes = Array(text.utf8)
        for _ in 0...Self.decodingsMax {
            let pieces = bytes.split(separator: UInt8(ascii: "%"), omittingEmptySubsequences: false)
            var decoded = Array(pieces[0])
            for piece in pieces.dropFirst() {
                let byte = percentDecodedBytes("%" + String(decoding: piece.prefix(2), as: UTF8.self))
                decoded += byte.map { $0 + piece.dropFirst(2) } ?? [UInt8(ascii: "%")] + piece
            }
            if decoded == bytes { return String(validating: bytes, as: UTF8.self) }
            bytes = decoded
        }
        return nil
    }
}
