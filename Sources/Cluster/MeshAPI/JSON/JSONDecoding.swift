internal import FoundationEssentials

/// The `Decoder` of one value, in bytes whose structure has been checked. It parses only what the type asks for.
final class JSONDecoding: Decoder {
    /// At the first byte of the value.
    let reader: JSONReader
    fileprivate let path: JSONPath?
    /// Once a keyed container has been asked for.
    fileprivate var members: JSONMembers?

    fileprivate init(_ reader: JSONReader, at path: JSONPath?) { (self.reader, self.path) = (reader, path) }

    var codingPath: [any CodingKey] { self.path?.keys ?? [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    /// The common types need no decoder of their own, unless they have an error to report.
    static func decode<Value: Decodable>(
        _ type: Value.Type, from start: JSONReader, at path: @autoclosure () -> JSONPath?
    ) throws -> Value {
        // Each use has checked that the two types are the same. `as?` would cost more than the parsing.
        func same<Known>(_ value: Known) -> Value { unsafe unsafeBitCast(value, to: type) }
        var reader = start
        if type == String.self, reader.next == UInt8(ascii: "\"") { return same(try reader.string()) }
        if type == Bool.self, reader.next == UInt8(ascii: "t") || reader.next == UInt8(ascii: "f") {
            return same(reader.next == UInt8(ascii: "t"))
        }
        if type == JSONValue.self { return same(try reader.value()) }
        if type == RawJSON.self { return same(try RawJSON(reading: &reader)) }
        if type == Int.self || type == UInt64.self, reader.isAtNumber, case .integer(let whole) = try reader.number() {
            if type == Int.self { return same(whole) }
            if whole >= 0 { return same(UInt64(whole)) }
        }
        let decoding = JSONDecoding(start, at: path())
        // Foundation's coders give these three another form than their own initializers read.
        if type == Data.self { return same(try decoding.text("Base64") { Data(base64Encoded: $0) }) }
        if type == URL.self { return same(try decoding.text("a URL") { URL(string: $0) }) }
        if type == Decimal.self { return same(try decoding.number { Decimal(string: $0.json) }) }
        return try Value(from: decoding)
    }

    func container<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        guard self.reader.next == UInt8(ascii: "{") else { throw self.mismatch([String: Any].self) }
        if self.members == nil { self.members = try JSONMembers(self.reader) }
        return KeyedDecodingContainer(Members(decoding: self))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        guard self.reader.next == UInt8(ascii: "[") else { throw self.mismatch([Any].self) }
        var reader = self.reader
        var starts = [Int]()
        while try reader.hasItem(isFirst: starts.isEmpty, before: "]") {
            starts.append(reader.position)
            try reader.skip()
        }
        return Elements(decoding: self, starts: starts)
    }

    func singleValueContainer() -> any SingleValueDecodingContainer { self }

    fileprivate func start(of key: String) -> Int? { self.members?.start(of: key) }
    fileprivate func reader(at position: Int) -> JSONReader { JSONReader(self.reader.bytes, at: position) }

    fileprivate func context(_ text: String) -> DecodingError.Context {
        DecodingError.Context(codingPath: self.codingPath, debugDescription: text)
    }

    private func mismatch(_ type: Any.Type) -> DecodingError {
        let found =
            switch Unicode.Scalar(self.reader.next) {
            case "n": "null"
            case "t", "f": "a Boolean"
            case "\"": "a string"
            case "[": "an array"
            case "{": "an object"
            default: "a number"
            }
        let context = self.context("Expected to decode \(type) but found \(found) instead.")
        return self.decodeNil() ? .valueNotFound(type, context) : .typeMismatch(type, context)
    }

    private func text<Value>(_ form: String, _ convert: (String) -> Value?) throws -> Value {
        guard let value = convert(try self.decode(String.self)) else {
            throw DecodingError.dataCorrupted(self.context("The string is not \(form)."))
        }
        return value
    }

    private func number<Value>(_ convert: (JSONValue) -> Value?) throws -> Value {
        var reader = self.reader
        guard reader.isAtNumber else { throw self.mismatch(Value.self) }
        let number = try reader.number()
        guard let value = convert(number) else {
            throw DecodingError.dataCorrupted(
                self.context("The number \(number.json.prefix(64)) is out of range, or is not whole."))
        }
        return value
    }

    private func integer<Integer: FixedWidthInteger & Decodable>() throws -> Integer {
        try self.number {
            if case .numeral(let number) = $0 {
                number.integer(Integer.self)
            } else {
                $0.integer.flatMap(Integer.init(exactly:))
            }
        }
    }
}

extension JSONDecoding: SingleValueDecodingContainer {
    func decodeNil() -> Bool { self.reader.next == UInt8(ascii: "n") }

    func decode(_ type: Bool.Type) throws -> Bool {
        guard self.reader.next == UInt8(ascii: "t") || self.reader.next == UInt8(ascii: "f") else {
            throw self.mismatch(type)
        }
        return self.reader.next == UInt8(ascii: "t")
    }

    func decode(_ type: String.Type) throws -> String {
        var reader = self.reader
        guard reader.next == UInt8(ascii: "\"") else { throw self.mismatch(type) }
        return try reader.string()
    }

    func decode(_ type: Double.Type) throws -> Double { try self.number { $0.double } }
    func decode(_ type: Float.Type) throws -> Float {
        try self.number { Float($0.json).flatMap { $0.isFinite ? $0 : nil } }
    }
    func decode(_ type: Int.Type) throws -> Int { try self.integer() }
    func decode(_ type: Int8.Type) throws -> Int8 { try self.integer() }
    func decode(_ type: Int16.Type) throws -> Int16 { try self.integer() }
    func decode(_ type: Int32.Type) throws -> Int32 { try self.integer() }
    func decode(_ type: Int64.Type) throws -> Int64 { try self.integer() }
    func decode(_ type: Int128.Type) throws -> Int128 { try self.integer() }
    func decode(_ type: UInt.Type) throws -> UInt { try self.integer() }
    func decode(_ type: UInt8.Type) throws -> UInt8 { try self.integer() }
    func decode(_ type: UInt16.Type) throws -> UInt16 { try self.integer() }
    func decode(_ type: UInt32.Type) throws -> UInt32 { try self.integer() }
    func decode(_ type: UInt64.Type) throws -> UInt64 { try self.integer() }
    func decode(_ type: UInt128.Type) throws -> UInt128 { try self.integer() }

    func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        try Self.decode(type, from: self.reader, at: self.path)
    }
}

private struct Members<Key: CodingKey>: KeyedDecodingContainerProtocol {
    let decoding: JSONDecoding

    var codingPath: [any CodingKey] { self.decoding.codingPath }
    var allKeys: [Key] {
        var keys: [Key] = []
        for name in self.decoding.members?.keys ?? [] { if let key = Key(stringValue: name) { keys.append(key) } }
        return keys
    }

    func contains(_ key: Key) -> Bool { self.decoding.start(of: key.stringValue) != nil }
    func decodeNil(forKey key: Key) throws -> Bool { try self.reader(key).next == UInt8(ascii: "n") }
    func decode(_ type: Int128.Type, forKey key: Key) throws -> Int128 { try self.child(key).decode(type) }
    func decode(_ type: UInt128.Type, forKey key: Key) throws -> UInt128 { try self.child(key).decode(type) }

    func decode<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value {
        try JSONDecoding.decode(type, from: self.reader(key), at: JSONPath(self.decoding.path, key))
    }

    // The defaults would look the key up three times.
    func decodeIfPresent(_ type: String.Type, forKey key: Key) throws -> String? { try self.optional(type, key) }
    func decodeIfPresent(_ type: Bool.Type, forKey key: Key) throws -> Bool? { try self.optional(type, key) }
    func decodeIfPresent(_ type: Double.Type, forKey key: Key) throws -> Double? { try self.optional(type, key) }
    func decodeIfPresent(_ type: Int.Type, forKey key: Key) throws -> Int? { try self.optional(type, key) }
    func decodeIfPresent(_ type: UInt64.Type, forKey key: Key) throws -> UInt64? { try self.optional(type, key) }

    func decodeIfPresent<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value? {
        try self.optional(type, key)
    }

    func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type, forKey key: Key) throws
        -> KeyedDecodingContainer<Nested>
    {
        try self.child(key).container(keyedBy: type)
    }

    func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
        try self.child(key).unkeyedContainer()
    }

    func superDecoder() -> any Decoder { self.childOrNull(JSONPath.Key.parent) }
    func superDecoder(forKey key: Key) -> any Decoder { self.childOrNull(key) }

    private func optional<Value: Decodable>(_ type: Value.Type, _ key: Key) throws -> Value? {
        guard let start = self.decoding.start(of: key.stringValue),
            case let reader = self.decoding.reader(at: start),
            reader.next != UInt8(ascii: "n")
        else { return nil }
        return try JSONDecoding.decode(type, from: reader, at: JSONPath(self.decoding.path, key))
    }

    private func reader(_ key: some CodingKey) throws -> JSONReader {
        guard let start = self.decoding.start(of: key.stringValue) else {
            throw DecodingError.keyNotFound(key, self.decoding.context("The key '\(key.stringValue)' is missing."))
        }
        return self.decoding.reader(at: start)
    }

    private func child(_ key: some CodingKey) throws -> JSONDecoding {
        JSONDecoding(try self.reader(key), at: JSONPath(self.decoding.path, key))
    }

    private func childOrNull(_ key: some CodingKey) -> JSONDecoding {
        (try? self.child(key))
            ?? JSONDecoding(JSONReader(RawJSON.null.bytes, at: 0), at: JSONPath(self.decoding.path, key))
    }
}

private struct Elements: UnkeyedDecodingContainer {
    let decoding: JSONDecoding
    /// The position of each element.
    let starts: [Int]
    var currentIndex = 0

    var codingPath: [any CodingKey] { self.decoding.codingPath }
    var count: Int? { self.starts.count }
    var isAtEnd: Bool { self.currentIndex == self.starts.count }
    private var nextPath: JSONPath { JSONPath(self.decoding.path, JSONPath.Key(intValue: self.currentIndex)) }

    mutating func decodeNil() throws -> Bool {
        guard try self.reader().next == UInt8(ascii: "n") else { return false }
        self.currentIndex += 1
        return true
    }

    mutating func decode(_ type: Int128.Type) throws -> Int128 { try self.take { try $0.decode(type) } }
    mutating func decode(_ type: UInt128.Type) throws -> UInt128 { try self.take { try $0.decode(type) } }

    mutating func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        let value = try JSONDecoding.decode(type, from: self.reader(), at: self.nextPath)
        self.currentIndex += 1
        return value
    }

    mutating func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type) throws -> KeyedDecodingContainer<Nested>
    {
        try self.take { try $0.container(keyedBy: type) }
    }

    mutating func nestedUnkeyedContainer() throws -> any UnkeyedDecodingContainer {
        try self.take { try $0.unkeyedContainer() }
    }

    mutating func superDecoder() throws -> any Decoder { try self.take { $0 } }

    private func reader() throws -> JSONReader {
        guard !self.isAtEnd else {
            let context = DecodingError.Context(
                codingPath: self.nextPath.keys, debugDescription: "The array is too short.")
            throw DecodingError.valueNotFound(Any.self, context)
        }
        return self.decoding.reader(at: self.starts[self.currentIndex])
    }

    /// An element that fails stays the next one.
    private mutating func take<Value>(_ body: (JSONDecoding) throws -> Value) throws -> Value {
        let value = try body(JSONDecoding(try self.reader(), at: self.nextPath))
        self.currentIndex += 1
        return value
    }
}
