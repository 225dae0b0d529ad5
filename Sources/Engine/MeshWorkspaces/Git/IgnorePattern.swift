/// One line of a `.gitignore` file, as gitignore(5) describes it. It compares bytes, as git does.
struct IgnorePattern {
    private enum Token {
        case byte(UInt8)
        case oneOf(BracketExpression)
        case anyByte
        case star

        var isStar: Bool { if case .star = self { true } else { false } }

        func matches(_ byte: UInt8) -> Bool {
            switch self {
            case .byte(let own): own == byte
            case .oneOf(let set): set.contains(byte)
            case .anyByte, .star: true
            }
        }
    }

    /// What lies between two slashes.
    private enum Segment {
        case name([Token])
        /// `**`, which stands for any number of names.
        case anyNames

        var isAnyNames: Bool { if case .anyNames = self { true } else { false } }

        func matches(_ name: [UInt8]) -> Bool {
            guard case .name(let tokens) = self else { return true }
            // Most patterns fail at the last byte, as `*.o` does.
            guard let last = name.last, tokens.last?.matches(last) == true else { return false }
            return wildcardMatch(tokens, name[...], isStar: \.isStar) { $0.matches($1) }
        }
    }

    private static let slash = UInt8(ascii: "/")
    private static let backslash = UInt8(ascii: "\\")

    let isNegated: Bool
    private let needsDirectory: Bool
    /// Without a slash, it matches a name at any depth.
    private let isAnchored: Bool
    private let segments: [Segment]

    /// The patterns of a file, without those that can match nothing.
    static func all(in file: [UInt8]) -> [IgnorePattern] {
        let text = file.dropFirst(file.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0)
        return text.split(separator: 0x0A).compactMap { IgnorePattern($0.last == 0x0D ? $0.dropLast() : $0) }
    }

    private init?(_ line: ArraySlice<UInt8>) {
        guard line.first != UInt8(ascii: "#") else { return nil }
        var text = Self.trimmingSpaces(line.prefix { $0 != 0 })
        self.isNegated = text.first == UInt8(ascii: "!")
        if self.isNegated { text.removeFirst() }
        self.needsDirectory = text.last == Self.slash
        if self.needsDirectory { text.removeLast() }
        self.isAnchored = text.contains(Self.slash)
        if text.first == Self.slash { text.removeFirst() }
        guard !text.isEmpty, let names = Self.tokens(of: text) else { return nil }
        var segments: [Segment] = names.map { $0.count > 1 && $0.allSatisfy(\.isStar) ? .anyNames : .name($0) }
        // `a/**` matches what is inside `a`, but not `a` itself.
        if segments.last?.isAnyNames == true { segments.append(.name([.star])) }
        self.segments = segments
    }

    /// `names` is a path, from the directory of the pattern's file.
    func matches(_ names: ArraySlice<[UInt8]>, isDirectory: Bool) -> Bool {
        guard isDirectory || !self.needsDirectory, let name = names.last, self.segments.last?.matches(name) == true
        else { return false }
        return !self.isAnchored || wildcardMatch(self.segments, names, isStar: \.isAnyNames) { $0.matches($1) }
    }

    /// A space after a backslash stays.
    private static func trimmingSpaces(_ line: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        var end = line.startIndex
        var isEscaped = false
        for index in line.indices {
            if isEscaped || line[index] != 0x20 { end = index + 1 }
            isEscaped = !isEscaped && line[index] == Self.backslash
        }
        return line[..<end]
    }

    /// The tokens of each name. Nil if the pattern is malformed.
    private static func tokens(of pattern: ArraySlice<UInt8>) -> [[Token]]? {
        var rest = pattern
        var names: [[Token]] = [[]]
        while let byte = rest.popFirst() {
            let token: Token? =
                switch byte {
                case UInt8(ascii: "*"): .star
                case UInt8(ascii: "?"): .anyByte
                case UInt8(ascii: "["): BracketExpression(parsing: &rest).map(Token.oneOf)
                case Self.backslash: rest.popFirst().map(Token.byte)
                default: .byte(byte)
                }
            guard let token else { return nil }
            if case .byte(Self.slash) = token { names.append([]) } else { names[names.count - 1].append(token) }
        }
        return names
    }
}

/// Whether the pattern matches all items. A star matches any number of them, and every other part exactly one.
///
/// It only ever returns to the latest star, so no pattern takes exponential time.
private func wildcardMatch<Part, Item>(
    _ pattern: [Part], _ items: ArraySlice<Item>, isStar: (Part) -> Bool, matches: (Part, Item) -> Bool
) -> Bool {
    var part = 0
    var item = items.startIndex
    var retry: (part: Int, item: Int)?
    while item < items.endIndex {
        if part < pattern.count, isStar(pattern[part]) {
            part += 1
            retry = (part, item)
        } else if part < pattern.count, matches(pattern[part], items[item]) {
            part += 1
            item += 1
        } else if let last = retry {
            (part, item) = (last.part, last.item + 1)
            retry = (part, item)
        } else {
            return false
        }
    }
    return pattern[part...].allSatisfy(isStar)
}
