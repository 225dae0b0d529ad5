public import MeshCore

/// Matches dotted names, such as keys and subjects. `*` stands for one token, and a final `>` for one or more.
public struct NamePattern: Codable, Hashable, Sendable {
    public static let bytesMax = 512
    private static let dot = UInt8(ascii: ".")
    private static let one = UInt8(ascii: "*")
    private static let rest = UInt8(ascii: ">")

    private let tokens: [[UInt8]]

    public init(_ text: String) throws(MeshError) {
        try Self.checkText(text, as: "pattern")
        self.tokens = Self.tokens(of: text)
        guard !self.tokens.dropLast().contains([Self.rest]) else {
            throw MeshError(
                .invalidArgument, "'>' must be the last token of the pattern '\(text)'",
                hint: "'*' matches one token anywhere")
        }
    }

    /// Every name that matches starts with this.
    var prefix: String {
        let literal = self.tokens.prefix { !Self.isWildcard($0) }
        let tokens = literal.count < self.tokens.count ? Array(literal) + [[]] : self.tokens
        return String(decoding: Array(tokens.joined(separator: [Self.dot])), as: UTF8.self)
    }

    func matches(_ name: String) -> Bool {
        let tokens = Self.tokens(of: name)
        let fits =
            self.tokens.last == [Self.rest] ? tokens.count >= self.tokens.count : tokens.count == self.tokens.count
        return fits && zip(self.tokens, tokens).allSatisfy { $0 == $1 || Self.isWildcard($0) }
    }

    /// Checks the name of one key or subject.
    static func checkName(_ name: String, as noun: String) throws(MeshError) {
        try Self.checkText(name, as: noun)
        guard !Self.tokens(of: name).contains(where: Self.isWildcard) else {
            throw MeshError(
                .invalidArgument, "the \(noun) '\(name)' has a wildcard",
                hint: "'*' and '>' are for listing, watching and subscribing")
        }
    }

    private static func checkText(_ text: String, as noun: String) throws(MeshError) {
        guard 1...Self.bytesMax ~= text.utf8.count, text.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F }) else {
            throw MeshError(.invalidArgument, "a \(noun) has 1 to \(Self.bytesMax) bytes, and no control characters")
        }
    }

    private static func isWildcard(_ token: [UInt8]) -> Bool { token == [Self.one] || token == [Self.rest] }

    private static func tokens(of text: String) -> [[UInt8]] {
        text.utf8.split(separator: Self.dot, omittingEmptySubsequences: false).map(Array.init)
    }
}

/// The keys that start with a prefix and match a pattern.
public struct KeyFilter: Codable, Sendable {
    /// The longer of the given prefix and the pattern's.
    let start: String
    private let prefix: String
    private let pattern: NamePattern?

    public init(prefix: String = "", pattern: NamePattern? = nil) {
        let implied = pattern?.prefix ?? ""
        self.start = implied.utf8.count > prefix.utf8.count ? implied : prefix
        self.prefix = prefix
        self.pattern = pattern
    }

    func matches(_ key: String) -> Bool {
        key.utf8.starts(with: self.prefix.utf8) && self.pattern?.matches(key) != false
    }
}

extension String {
    /// Keys are ordered by their bytes. `<` would treat different spellings of one character as equal.
    func precedes(_ other: String) -> Bool { self.utf8.lexicographicallyPrecedes(other.utf8) }
}
