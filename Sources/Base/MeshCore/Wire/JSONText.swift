/// Whether bytes are one JSON text (RFC 8259): a pushdown scanner, no tree, no recursion.
///
/// Bodies are opaque to the mesh; this only decides how they travel, so it must cost little and accept exactly JSON.
public func isJSON(_ bytes: [UInt8]) -> Bool {
    var scanner = JSONScanner(bytes: bytes)
    return scanner.whole() && scanner.isAtEnd
}

/// Where the values of one JSON object stand, by key; nil if the bytes are not one object with keys that differ.
///
/// For taking one value out as it was written: decoding and encoding again would change numbers. Keys are compared
/// as they are written, escapes included.
public func jsonMembers(of bytes: [UInt8]) -> [String: Range<Int>]? { JSONOutline(of: bytes, opening: [])?.members }

/// The result of `jsonMembers`, and the members of some of the values, from one pass over the bytes.
public struct JSONOutline: Sendable {
    /// The key has its quotes.
    public typealias Pair = (key: Range<Int>, value: Range<Int>)

    public fileprivate(set) var members: [String: Range<Int>] = [:]
    /// By the name of an opened member that is an object. Its keys may repeat.
    public fileprivate(set) var inner: [String: [Pair]] = [:]

    public init?(of bytes: [UInt8], opening names: [String]) {
        var scanner = JSONScanner(bytes: bytes)
        guard scanner.outline(into: &self, opening: names) else { return nil }
    }
}

/// Where the elements of one JSON array stand; nil if the bytes are not one array.
public func jsonElements(of bytes: [UInt8]) -> [Range<Int>]? {
    var scanner = JSONScanner(bytes: bytes)
    return scanner.elements()
}

/// Where the brackets, keys and scalars of one JSON text stand, in their order; nil if the bytes are not JSON.
public func jsonTokens(of bytes: [UInt8]) -> [Range<Int>]? {
    var scanner = JSONScanner(bytes: bytes)
    scanner.tokens = []
    return scanner.whole() && scanner.isAtEnd ? scanner.tokens : nil
}

private struct JSONScanner {
    /// Deeper texts are legal but no reader of ours takes them.
    private var depthMax = 512

    let bytes: [UInt8]
    /// Collected unless it is nil.
    var tokens: [Range<Int>]?
    private var position = 0
    /// Open containers; true is an object.
    private var open: [Bool] = []

    init(bytes: [UInt8]) { self.bytes = bytes }

    var isAtEnd: Bool { self.position == self.bytes.count }

    /// One value with all that it contains, and the space around it.
    mutating func whole() -> Bool {
        repeat {
            guard self.value() else { return false }
            guard self.closeContainers() else { return false }
        } while !self.open.isEmpty
        return true
    }

    mutating func outline(into outline: inout JSONOutline, opening names: [String]) -> Bool {
        let isObject = self.object { scanner, key in
            let name = String(decoding: scanner.bytes[key.dropFirst().dropLast()], as: UTF8.self)
            let start = scanner.position
            if scanner.peek == UInt8(ascii: "{"), names.contains(name) {
                guard let pairs = scanner.pairs() else { return false }
                outline.inner[name] = pairs
            } else if !scanner.whole() {
                return false
            }
            return outline.members.updateValue(start..<scanner.position, forKey: name) == nil
        }
        return isObject && self.isAtEnd
    }

    private mutating func pairs() -> [JSONOutline.Pair]? {
        var pairs: [JSONOutline.Pair] = []
        self.depthMax -= 1
        defer { self.depthMax += 1 }
        let isObject = self.object { scanner, key in
            let start = scanner.position
            guard scanner.whole() else { return false }
            var end = scanner.position
            while scanner.bytes[end - 1] <= 0x20 { end -= 1 }
            pairs.append((key, start..<end))
            return true
        }
        return isObject ? pairs : nil
    }

    /// One object and the space around it. `value` gets the place of each key, and scans what follows its colon.
    private mutating func object(value: (inout Self, _ key: Range<Int>) -> Bool) -> Bool {
        self.skipSpace()
        guard self.take(UInt8(ascii: "{")) else { return false }
        self.skipSpace()
        if !self.take(UInt8(ascii: "}")) {
            repeat {
                self.skipSpace()
                let start = self.position
                guard self.string() else { return false }
                let key = start..<self.position
                self.skipSpace()
                guard self.take(UInt8(ascii: ":")) else { return false }
                self.skipSpace()
                guard value(&self, key) else { return false }
            } while self.take(UInt8(ascii: ","))
            guard self.take(UInt8(ascii: "}")) else { return false }
        }
        self.skipSpace()
        return true
    }

    mutating func elements() -> [Range<Int>]? {
        var elements: [Range<Int>] = []
        self.skipSpace()
        guard self.take(UInt8(ascii: "[")) else { return nil }
        self.skipSpace()
        if !self.take(UInt8(ascii: "]")) {
            repeat {
                self.skipSpace()
                let start = self.position
                guard self.whole() else { return nil }
                elements.append(start..<self.position)
            } while self.take(UInt8(ascii: ","))
            guard self.take(UInt8(ascii: "]")) else { return nil }
        }
        self.skipSpace()
        return self.isAtEnd ? elements : nil
    }

    /// A scalar, an empty container, or the beginning of one up to its first value.
    private mutating func value() -> Bool {
        while true {
            self.skipSpace()
            guard let byte = self.peek else { return false }
            switch byte {
            case UInt8(ascii: "{"), UInt8(ascii: "["):
                let isObject = byte == UInt8(ascii: "{")
                _ = self.token { $0.take(byte) }
                self.skipSpace()
                if self.close(isObject) { return true }
                guard self.open.count < self.depthMax else { return false }
                self.open.append(isObject)
                if isObject, !self.key() { return false }
            case UInt8(ascii: "\""): return self.token { $0.string() }
            case UInt8(ascii: "t"): return self.token { $0.literal("true") }
            case UInt8(ascii: "f"): return self.token { $0.literal("false") }
            case UInt8(ascii: "n"): return self.token { $0.literal("null") }
            default: return self.token { $0.number() }
            }
        }
    }

    /// After a value: closing brackets, then either the end or a comma (and a key) before the next value.
    private mutating func closeContainers() -> Bool {
        while true {
            self.skipSpace()
            guard let isObject = self.open.last else { return true }
            if self.take(UInt8(ascii: ",")) { return isObject ? self.key() : true }
            guard self.close(isObject) else { return false }
            self.open.removeLast()
        }
    }

    private mutating func close(_ isObject: Bool) -> Bool {
        self.token { $0.take(isObject ? UInt8(ascii: "}") : UInt8(ascii: "]")) }
    }

    private mutating func token(_ scan: (inout Self) -> Bool) -> Bool {
        let start = self.position
        guard scan(&self) else { return false }
        self.tokens?.append(start..<self.position)
        return true
    }

    private mutating func key() -> Bool {
        self.skipSpace()
        guard self.token({ $0.string() }) else { return false }
        self.skipSpace()
        return self.take(UInt8(ascii: ":"))
    }

    private mutating func string() -> Bool {
        guard self.take(UInt8(ascii: "\"")) else { return false }
        let start = self.position
        var isASCII = true
        while let byte = self.peek {
            self.position += 1
            switch byte {
            case UInt8(ascii: "\""):
                return isASCII || String(validating: self.bytes[start..<self.position], as: UTF8.self) != nil
            case UInt8(ascii: "\\"): guard self.escape() else { return false }
            case 0..<0x20: return false
            case 0x80...: isASCII = false
            default: break
            }
        }
        return false
    }

    private mutating func escape() -> Bool {
        guard let byte = self.peek else { return false }
        self.position += 1
        guard byte == UInt8(ascii: "u") else { return "\"\\/bfnrt".utf8.contains(byte) }
        for _ in 0..<4 {
            guard let digit = self.peek, isHexadecimal(digit) else { return false }
            self.position += 1
        }
        return true
    }

    private mutating func number() -> Bool {
        _ = self.take(UInt8(ascii: "-"))
        if !self.take(UInt8(ascii: "0")) { guard self.digits() else { return false } }
        if self.take(UInt8(ascii: ".")) { guard self.digits() else { return false } }
        if self.take(UInt8(ascii: "e")) || self.take(UInt8(ascii: "E")) {
            if !self.take(UInt8(ascii: "+")) { _ = self.take(UInt8(ascii: "-")) }
            guard self.digits() else { return false }
        }
        return true
    }

    private mutating func digits() -> Bool {
        let start = self.position
        while let byte = self.peek, UInt8(ascii: "0")...UInt8(ascii: "9") ~= byte { self.position += 1 }
        return self.position > start
    }

    private mutating func literal(_ text: String) -> Bool {
        for byte in text.utf8 { guard self.take(byte) else { return false } }
        return true
    }

    private var peek: UInt8? { self.position < self.bytes.count ? self.bytes[self.position] : nil }

    private mutating func take(_ byte: UInt8) -> Bool {
        guard self.peek == byte else { return false }
        self.position += 1
        return true
    }

    private mutating func skipSpace() {
        while let byte = self.peek, byte == 0x20 || byte == 0x0A || byte == 0x0D || byte == 0x09 { self.position += 1 }
    }
}

private func isHexadecimal(_ byte: UInt8) -> Bool {
    switch byte {
    case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "a")...UInt8(ascii: "f"),
        UInt8(ascii: "A")...UInt8(ascii: "F"):
        true
    default: false
    }
}
