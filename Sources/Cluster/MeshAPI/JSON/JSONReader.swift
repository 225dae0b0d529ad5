/// A position in JSON bytes (RFC 8259, and trailing commas), from which it parses or skips one value.
struct JSONReader {
    let bytes: [UInt8]
    private(set) var position: Int
    /// Bounds the recursion.
    var depthMax = 512
    private var depth = 0
    /// How many bytes of white space and trailing commas it has passed.
    private var paddingCount = 0

    init(_ bytes: [UInt8], at position: Int) { (self.bytes, self.position) = (bytes, position) }

    /// Zero at the end, which begins no token.
    var next: UInt8 { self.position < self.bytes.count ? self.bytes[self.position] : 0 }
    var isAtNumber: Bool { self.next == UInt8(ascii: "-") || self.isAtDigit }
    private var isAtDigit: Bool { self.next &- UInt8(ascii: "0") < 10 }

    // MARK: Values

    mutating func value() throws -> JSONValue {
        switch self.next {
        case UInt8(ascii: "\""): return .string(try self.string())
        case UInt8(ascii: "["):
            var elements: [JSONValue] = []
            while try self.hasItem(isFirst: elements.isEmpty, before: "]") { elements.append(try self.value()) }
            return .array(elements)
        case UInt8(ascii: "{"):
            var object = JSONObject()
            while try self.hasItem(isFirst: object.isEmpty, before: "}") {
                let key = try self.key()
                object[key] = try self.value()
            }
            return .object(object)
        case UInt8(ascii: "t"): return try self.word("true", true)
        case UInt8(ascii: "f"): return try self.word("false", false)
        case UInt8(ascii: "n"): return try self.word("null", .null)
        default: return try self.number()
        }
    }

    /// Passes a value, and checks its structure. With `isChecked` it also checks escapes and the range of numbers.
    mutating func skip(isChecked: Bool = false) throws {
        switch self.next {
        case UInt8(ascii: "\""): try self.skipString(isChecked: isChecked)
        case UInt8(ascii: "["), UInt8(ascii: "{"):
            let isObject = self.next == UInt8(ascii: "{")
            var isFirst = true
            while try self.hasItem(isFirst: isFirst, before: isObject ? "}" : "]") {
                isFirst = false
                if isObject {
                    try self.skipString(isChecked: isChecked)
                    try self.skipColon()
                }
                try self.skip(isChecked: isChecked)
            }
        case UInt8(ascii: "t"), UInt8(ascii: "f"), UInt8(ascii: "n"): _ = try self.value()
        default: try self.skipNumber(isChecked: isChecked)
        }
    }

    /// Passes the opening bracket or a comma, or else the closing bracket.
    @inline(__always)
    mutating func hasItem(isFirst: Bool, before end: Unicode.Scalar) throws -> Bool {
        if isFirst {
            guard self.depth < self.depthMax else { throw self.error("more than \(self.depthMax) levels of nesting") }
            self.depth += 1
            self.position += 1
        }
        self.skipSpace()
        let hasComma = !isFirst && self.take(",")
        self.skipSpace()
        if self.take(end) {
            self.depth -= 1
            if hasComma { self.paddingCount += 1 }
            return false
        }
        guard isFirst || hasComma else { throw self.error("expected ',' or '\(end)'") }
        return true
    }

    /// Also passes the colon.
    mutating func key() throws -> String {
        let key = try self.string()
        try self.skipColon()
        return key
    }

    /// Like `key`, but returns where the key's bytes are. Passes nothing unless it is ASCII without escapes.
    mutating func plainKey() throws -> Range<Int>? {
        guard self.next == UInt8(ascii: "\"") else { return nil }
        let range = self.position + 1..<Self.endOfPlain(in: self.bytes.span, from: self.position + 1)
        guard range.upperBound < self.bytes.count, self.bytes[range.upperBound] == UInt8(ascii: "\"") else {
            return nil
        }
        for index in range where self.bytes[index] > 0x7F { return nil }
        self.position = range.upperBound + 1
        try self.skipColon()
        return range
    }

    mutating func expectEnd() throws {
        self.skipSpace()
        guard self.position == self.bytes.count else { throw self.error("text after the value") }
    }

    // MARK: Values that stay bytes

    /// The next value without padding, checked so that `value()` can parse it.
    mutating func compactBytes() throws -> [UInt8] {
        let start = self.position
        let padding = self.paddingCount
        try self.skip(isChecked: true)
        guard (try? UTF8Span(validating: self.bytes.span.extracting(start..<self.position))) != nil else {
            throw self.error("invalid UTF-8")
        }
        if self.paddingCount == padding { return Array(self.bytes[start..<self.position]) }
        var (compact, rest): ([UInt8], JSONReader) = ([], JSONReader(self.bytes, at: start))
        while rest.position < self.position {
            let from = rest.position
            if rest.next == UInt8(ascii: "\"") {
                try rest.skipString(isChecked: false)
                compact += self.bytes[from..<rest.position]
            } else {
                let isEnd = rest.next == UInt8(ascii: "]") || rest.next == UInt8(ascii: "}")
                if isEnd, compact.last == UInt8(ascii: ",") { compact.removeLast() }
                compact.append(rest.next)
                rest.position += 1
            }
            rest.skipSpace()
        }
        return compact
    }

    /// The size of the next value without padding and without needless escapes.
    mutating func compactCount() throws -> Int {
        var rest = self
        try self.skip()
        var count = self.position - rest.position - (self.paddingCount - rest.paddingCount)
        while rest.position < self.position {
            let start = rest.position
            if rest.take("\\") {
                let scalar = try rest.escape()
                let written = scalar.isASCII ? JSONWriter.escape(of: UInt8(scalar.value))?.utf8.count : nil
                count -= rest.position - start - (written ?? UTF8.width(scalar))
            } else {
                rest.position += 1
            }
        }
        return count
    }

    // MARK: Numbers

    mutating func number() throws -> JSONValue {
        let start = self.position
        let isDigits = try self.skipNumber(isChecked: true)
        let isNegative = self.bytes[start] == UInt8(ascii: "-")
        // 18 digits cannot overflow.
        if isDigits, self.position - start <= 18 {
            var magnitude = 0
            for index in (isNegative ? start + 1 : start)..<self.position {
                magnitude = magnitude * 10 + Int(self.bytes[index] - UInt8(ascii: "0"))
            }
            if !isNegative || magnitude != 0 { return .integer(isNegative ? -magnitude : magnitude) }
        }
        let text = String(decoding: self.bytes[start..<self.position], as: UTF8.self)
        if isDigits, let whole = Int(text), whole != 0 { return .integer(whole) }
        return .numeral(JSONNumber(unchecked: text))
    }

    /// Returns whether the number has neither a fraction nor an exponent.
    @discardableResult
    mutating func skipNumber(isChecked: Bool) throws -> Bool {
        let start = self.position
        _ = self.take("-")
        if !self.take("0") { try self.skipDigits(expecting: "a value") }
        let wholeEnd = self.position
        if self.take(".") { try self.skipDigits(expecting: "a digit") }
        let fractionEnd = self.position
        if self.take("e") || self.take("E") {
            _ = self.take("+") || self.take("-")
            try self.skipDigits(expecting: "a digit")
        }
        // A `Double` reaches from 1e-324 to 1e308, so only a long number or an exponent can be outside.
        if isChecked, self.position > fractionEnd || self.position - start > 300 {
            let double = Double(String(decoding: self.bytes[start..<self.position], as: UTF8.self)) ?? .nan
            let isZero = !self.bytes[start..<fractionEnd].contains { $0 > UInt8(ascii: "0") }
            guard double.isFinite, double != 0 || isZero else { throw self.error("a number out of range") }
        }
        return self.position == wholeEnd
    }

    @inline(__always)
    private mutating func skipDigits(expecting what: StaticString) throws {
        guard self.isAtDigit else { throw self.error("expected \(what)") }
        repeat { self.position += 1 } while self.isAtDigit
    }

    // MARK: Strings

    mutating func string() throws -> String {
        guard self.take("\"") else { throw self.error("expected a string") }
        var unescaped: [UInt8] = []
        while true {
            let start = self.position
            self.skipPlain()
            let plain = start..<self.position
            if self.take("\"") {
                if !unescaped.isEmpty { unescaped += self.bytes[plain] }
                let text =
                    unescaped.isEmpty
                    ? Self.text(self.bytes.span.extracting(plain)) : Self.text(unescaped.span)
                guard let text else { throw self.error("invalid UTF-8") }
                return text
            }
            guard self.take("\\") else { throw self.error("a control character or the end in a string") }
            unescaped += self.bytes[plain]
            UTF8.encode(try self.escape()) { unescaped.append($0) }
        }
    }

    /// `String(validating:as:)` is not specialized, and looks up its types for each string.
    private static func text(_ utf8: Span<UInt8>) -> String? {
        do { return String(copying: try UTF8Span(validating: utf8)) } catch { return nil }
    }

    private mutating func skipString(isChecked: Bool) throws {
        guard self.take("\"") else { throw self.error("expected a string") }
        while true {
            self.skipPlain()
            if self.take("\"") { return }
            guard self.take("\\") else { throw self.error("a control character or the end in a string") }
            if isChecked { _ = try self.escape() } else { _ = self.take("\"") || self.take("\\") }
        }
    }

    private mutating func skipPlain() { self.position = Self.endOfPlain(in: self.bytes.span, from: self.position) }

    /// The index of the next quote, backslash or control character, or else the end.
    static func endOfPlain(in bytes: Span<UInt8>, from start: Int) -> Int {
        let ones: UInt64 = 0x0101_0101_0101_0101
        var index = start
        while index + 8 <= bytes.count {
            // The load checks its bounds, and any eight bytes are a valid `UInt64`.
            let word = unsafe bytes.bytes.unsafeLoadUnaligned(fromByteOffset: index, as: UInt64.self).littleEndian
            // A subtraction sets the high bit of the first ASCII byte that is below the amount.
            let below = (word &- ones * 0x20) | ((word ^ (ones * 0x22)) &- ones) | ((word ^ (ones * 0x5C)) &- ones)
            let found = below & ~word & (ones * 0x80)
            if found != 0 { return index + found.trailingZeroBitCount / 8 }
            index += 8
        }
        while index < bytes.count, bytes[index] >= 0x20, bytes[index] != 0x22, bytes[index] != 0x5C { index += 1 }
        return index
    }

    /// What follows a backslash.
    private mutating func escape() throws -> Unicode.Scalar {
        let byte = self.next
        self.position += 1
        switch Unicode.Scalar(byte) {
        case "\"", "\\", "/": return Unicode.Scalar(byte)
        case "b": return "\u{8}"
        case "f": return "\u{C}"
        case "n": return "\n"
        case "r": return "\r"
        case "t": return "\t"
        case "u":
            var code = try self.codeUnit()
            if 0xD800..<0xDC00 ~= code, self.take("\\"), self.take("u"), case let low = try self.codeUnit(),
                0xDC00..<0xE000 ~= low
            {
                code = 0x10000 + (code - 0xD800) << 10 + (low - 0xDC00)
            }
            guard let scalar = Unicode.Scalar(code) else { throw self.error("half of a surrogate pair") }
            return scalar
        default: throw self.error("an unknown escape")
        }
    }

    private mutating func codeUnit() throws -> UInt32 {
        var unit: UInt32 = 0
        for _ in 0..<4 {
            let letter = (self.next | 0x20) &- UInt8(ascii: "a")
            guard self.isAtDigit || letter < 6 else { throw self.error("expected a hexadecimal digit") }
            unit = unit << 4 | UInt32(self.isAtDigit ? self.next - UInt8(ascii: "0") : letter + 10)
            self.position += 1
        }
        return unit
    }

    // MARK: Tokens

    @inline(__always)
    mutating func skipSpace() {
        while self.next <= 0x20, self.next == 0x20 || self.next == 0x0A || self.next == 0x0D || self.next == 0x09 {
            self.position += 1
            self.paddingCount += 1
        }
    }

    private mutating func skipColon() throws {
        self.skipSpace()
        guard self.take(":") else { throw self.error("expected ':'") }
        self.skipSpace()
    }

    @inline(__always)
    private mutating func word(_ text: String, _ value: JSONValue) throws -> JSONValue {
        for byte in text.utf8 where !self.take(Unicode.Scalar(byte)) { throw self.error("expected a value") }
        return value
    }

    @inline(__always)
    private mutating func take(_ token: Unicode.Scalar) -> Bool {
        guard UInt32(self.next) == token.value else { return false }
        self.position += 1
        return true
    }

    @inline(never)
    private func error(_ problem: String) -> DecodingError {
        .dataCorrupted(.init(codingPath: [], debugDescription: "invalid JSON at byte \(self.position): \(problem)"))
    }
}
