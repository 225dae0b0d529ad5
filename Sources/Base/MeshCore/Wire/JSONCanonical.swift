/// One spelling of a JSON value: two texts have the same one if and only if they mean the same.
///
/// Keys in the order of their bytes, no space, strings with as few escapes as there can be, numbers as exact decimals
/// (`10`, `1e1` and `100e-1` are `1e1`). No binary floating point comes near it, so numbers that differ only in their
/// twentieth digit stay apart.
public func canonicalJSON(_ text: [UInt8]) throws(JSONValueError) -> [UInt8] {
    guard let tokens = jsonTokens(of: text) else { throw .notJSON }
    var canonicalizer = JSONCanonicalizer(text: text, tokens: tokens[...])
    try canonicalizer.value(depth: 0)
    return canonicalizer.output
}

/// Why two JSON texts cannot be compared.
public enum JSONValueError: Error, Hashable, Sendable, CustomStringConvertible {
    case notJSON
    /// Readers differ in which of the two counts (RFC 8259, 4).
    case repeatedKey(String)
    case exponentTooLong(String)
    case tooDeep

    /// More is refused, for the exponent is computed with.
    static let exponentDigitsMax = 9
    static let depthMax = 64

    public var description: String {
        switch self {
        case .notJSON: "it is not JSON"
        case .repeatedKey(let key): "the key \(clipped(key, toBytes: 64)) appears twice in one object"
        case .exponentTooLong(let number):
            "the exponent of \(clipped(number, toBytes: 64)) has more than \(Self.exponentDigitsMax) digits"
        case .tooDeep: "it is nested deeper than \(Self.depthMax)"
        }
    }
}

/// Spells the tokens of a JSON text.
private struct JSONCanonicalizer {
    let text: [UInt8]
    var tokens: ArraySlice<Range<Int>>
    var output: [UInt8] = []

    mutating func value(depth: Int) throws(JSONValueError) {
        guard depth <= JSONValueError.depthMax else { throw .tooDeep }
        let token = self.text[self.tokens.removeFirst()]
        switch token[token.startIndex] {
        case UInt8(ascii: "{"): try self.object(depth: depth)
        case UInt8(ascii: "["): try self.array(depth: depth)
        case UInt8(ascii: "\""): self.string(token)
        case UInt8(ascii: "t"), UInt8(ascii: "f"), UInt8(ascii: "n"): self.output += token
        default: try self.number(token)
        }
    }

    private mutating func array(depth: Int) throws(JSONValueError) {
        self.output.append(UInt8(ascii: "["))
        while !self.closes(UInt8(ascii: "]")) {
            if self.output.last != UInt8(ascii: "[") { self.output.append(UInt8(ascii: ",")) }
            try self.value(depth: depth + 1)
        }
        self.output.append(UInt8(ascii: "]"))
    }

    private mutating func object(depth: Int) throws(JSONValueError) {
        // Written behind what there is, as they come, and then again in order: each level copies what is in it, once.
        let start = self.output.count
        var members: [(key: Range<Int>, value: Range<Int>)] = []
        while !self.closes(UInt8(ascii: "}")) {
            let key = self.output.count - start
            try self.value(depth: depth)
            let value = self.output.count - start
            try self.value(depth: depth + 1)
            members.append((key..<value, value..<self.output.count - start))
        }
        let written = Array(self.output[start...])
        self.output.removeSubrange(start...)
        members.sort { written[$0.key].lexicographicallyPrecedes(written[$1.key]) }
        self.output.append(UInt8(ascii: "{"))
        for (index, member) in members.enumerated() {
            if index > 0 {
                guard written[members[index - 1].key] != written[member.key] else {
                    throw .repeatedKey(String(decoding: written[member.key], as: UTF8.self))
                }
                self.output.append(UInt8(ascii: ","))
            }
            self.output += written[member.key]
            self.output.append(UInt8(ascii: ":"))
            self.output += written[member.value]
        }
        self.output.append(UInt8(ascii: "}"))
    }

    /// Passes the closing bracket, if that comes next.
    private mutating func closes(_ bracket: UInt8) -> Bool {
        guard let next = self.tokens.first, self.text[next.lowerBound] == bracket else { return false }
        self.tokens.removeFirst()
        return true
    }

    private mutating func string(_ token: ArraySlice<UInt8>) {
        var rest = token
        while let backslash = rest.firstIndex(of: UInt8(ascii: "\\")) {
            self.output += rest[..<backslash]
            rest = rest[(backslash + 1)...]
            self.append(self.escape(&rest))
        }
        self.output += rest
    }

    /// A code point, or one half of a surrogate pair that has lost its other half.
    private func escape(_ rest: inout ArraySlice<UInt8>) -> UInt32 {
        let kind = rest.removeFirst()
        switch kind {
        case UInt8(ascii: "b"): return 0x08
        case UInt8(ascii: "f"): return 0x0C
        case UInt8(ascii: "n"): return 0x0A
        case UInt8(ascii: "r"): return 0x0D
        case UInt8(ascii: "t"): return 0x09
        case UInt8(ascii: "u"): break
        default: return UInt32(kind)
        }
        let high = self.fourDigits(at: rest.startIndex)
        rest = rest.dropFirst(4)
        guard 0xD800...0xDBFF ~= high, rest.starts(with: "\\u".utf8) else { return high }
        let low = self.fourDigits(at: rest.startIndex + 2)
        guard 0xDC00...0xDFFF ~= low else { return high }
        rest = rest.dropFirst(6)
        return 0x10000 + (high - 0xD800) << 10 + (low - 0xDC00)
    }

    private func fourDigits(at start: Int) -> UInt32 {
        UInt32(String(decoding: self.text[start..<start + 4], as: UTF8.self), radix: 16) ?? 0
    }

    private mutating func append(_ point: UInt32) {
        if point == 0x22 || point == 0x5C {
            self.output += [UInt8(ascii: "\\"), UInt8(point)]
        } else if point >= 0x20, let scalar = Unicode.Scalar(point) {
            self.output += Array(String(scalar).utf8)
        } else {
            let digits = String(point, radix: 16)
            self.output += Array(("\\u" + String(repeating: "0", count: 4 - digits.count) + digits).utf8)
        }
    }

    private mutating func number(_ token: ArraySlice<UInt8>) throws(JSONValueError) {
        let isNegative = token.first == UInt8(ascii: "-")
        let parts = token.dropFirst(isNegative ? 1 : 0).split { $0 == UInt8(ascii: "e") || $0 == UInt8(ascii: "E") }
        let digits = parts[0].filter { $0 != UInt8(ascii: ".") }
        var exponent = parts[0].firstIndex(of: UInt8(ascii: ".")).map { $0 + 1 - parts[0].endIndex } ?? 0
        if parts.count == 2 {
            let power = parts[1].drop(while: "+-0".utf8.contains)
            guard power.count <= JSONValueError.exponentDigitsMax else {
                throw .exponentTooLong(String(decoding: token, as: UTF8.self))
            }
            let magnitude = power.reduce(0) { $0 * 10 + Int($1 - UInt8(ascii: "0")) }
            exponent += parts[1].first == UInt8(ascii: "-") ? -magnitude : magnitude
        }
        var significant = digits.drop { $0 == UInt8(ascii: "0") }
        guard !significant.isEmpty else {
            self.output.append(UInt8(ascii: "0"))  // -0 is 0
            return
        }
        while significant.last == UInt8(ascii: "0") {
            significant.removeLast()
            exponent += 1
        }
        if isNegative { self.output.append(UInt8(ascii: "-")) }
        self.output += significant
        if exponent != 0 { self.output += Array("e\(exponent)".utf8) }
    }
}
