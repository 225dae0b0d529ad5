/// Writes compact JSON.
struct JSONWriter {
    private(set) var bytes: [UInt8] = []
    /// A number that JSON cannot express, and that was written as a string.
    private(set) var nonFinite: Double?
    private var isCanonical = false

    init(encoding value: some Encodable) throws {
        self.bytes.reserveCapacity(128)
        self.write(try JSONEncoding.Node(value, at: nil))
    }

    /// See `JSONValue.canonical`.
    init(canonical value: JSONValue) {
        self.isCanonical = true
        self.write(value)
    }

    private mutating func write(_ node: JSONEncoding.Node) {
        switch node {
        case .value(let value): self.write(value)
        case .raw(let bytes): self.bytes += bytes
        case .nested(let encoding):
            if let single = encoding.single { return self.write(single) }
            if let elements = encoding.elements { return self.write(elements, in: ("[", "]")) { $0.write($1) } }
            let members = encoding.members
            self.write(encoding.order(), in: ("{", "}")) {
                $0.write(key: members[$1].key)
                $0.write(members[$1].node)
            }
        }
    }

    private mutating func write(_ value: JSONValue) {
        switch value {
        case .null: self.write(verbatim: "null")
        case .bool(let value): self.write(verbatim: value ? "true" : "false")
        case .integer(let value): self.write(integer: value)
        case .number(let value): self.write(double: value)
        case .numeral(let number):
            guard self.isCanonical else { return self.write(verbatim: number.text) }
            if let whole = value.integer { self.write(integer: whole) } else { self.write(double: number.double) }
        case .string(let text): self.write(string: text)
        case .array(let elements): self.write(elements, in: ("[", "]")) { $0.write($1) }
        case .object(let object):
            self.write((self.isCanonical ? JSONObject(object.dictionary) : object).members, in: ("{", "}")) {
                $0.write(key: $1.key)
                $0.write($1.value)
            }
        }
    }

    @inline(__always)
    private mutating func write<Item>(
        _ items: [Item], in brackets: (Unicode.Scalar, Unicode.Scalar), each: (inout JSONWriter, Item) -> Void
    ) {
        self.bytes.append(UInt8(ascii: brackets.0))
        for index in items.indices {
            if index > 0 { self.bytes.append(UInt8(ascii: ",")) }
            each(&self, items[index])
        }
        self.bytes.append(UInt8(ascii: brackets.1))
    }

    private mutating func write(key: String) {
        self.write(string: key)
        self.bytes.append(UInt8(ascii: ":"))
    }

    private mutating func write(integer: Int) {
        if integer < 0 { self.bytes.append(UInt8(ascii: "-")) }
        var rest = integer.magnitude
        var low = self.bytes.count
        repeat {
            self.bytes.append(UInt8(ascii: "0") + UInt8(rest % 10))
            rest /= 10
        } while rest > 0
        var high = self.bytes.count - 1
        while low < high {
            self.bytes.swapAt(low, high)
            low = low + 1
            high = high - 1
        }
    }

    private mutating func write(double: Double) {
        guard double.isFinite else {
            self.nonFinite = double
            return self.write(string: double.isNaN ? "NaN" : double < 0 ? "-Infinity" : "Infinity")
        }
        if double.bitPattern == 0 { return self.write(integer: 0) }
        self.write(verbatim: Self.withoutZeroFraction(double.description))
    }

    static func withoutZeroFraction(_ text: String) -> String { text.hasSuffix(".0") ? String(text.dropLast(2)) : text }

    private mutating func write(verbatim text: String) { self.bytes.append(contentsOf: text.utf8) }

    private mutating func write(string: String) {
        var string = string
        self.bytes.append(UInt8(ascii: "\""))
        // The buffer is used only within the closure, and only within its count.
        string.withUTF8 { utf8 in
            var start = 0
            while start < utf8.count {
                let end = JSONReader.endOfPlain(in: unsafe utf8.span, from: start)
                unsafe self.bytes.append(contentsOf: UnsafeBufferPointer(rebasing: utf8[start..<end]))
                if end < utf8.count, let escape = Self.escape(of: unsafe utf8[end]) { self.write(verbatim: escape) }
                start = end + 1
            }
        }
        self.bytes.append(UInt8(ascii: "\""))
    }

    /// Nil for a byte that stands for itself.
    static func escape(of byte: UInt8) -> String? {
        switch byte {
        case 0x22: #"\""#
        case 0x5C: #"\\"#
        case 0x08: #"\b"#
        case 0x09: #"\t"#
        case 0x0A: #"\n"#
        case 0x0C: #"\f"#
        case 0x0D: #"\r"#
        case 0..<0x20: (byte < 0x10 ? #"\u000"# : #"\u00"#) + String(byte, radix: 16)
        default: nil
        }
    }
}
