internal import MeshCore

/// A coding key for any string.
struct FieldKey: CodingKey {
    let stringValue: String
    var intValue: Int? { nil }

    init(_ key: String) { self.stringValue = key }
    init(stringValue: String) { self.stringValue = stringValue }
    init(intValue: Int) { self.stringValue = String(intValue) }
}

/// The fields of a mapping. Every key that is asked for becomes known to the decoder.
struct MappingContainer<Key: CodingKey>: KeyedDecodingContainerProtocol {
    private let decoder: DocumentDecoder
    private let fields: [Document.Field]
    private let values: [String: Document]

    init(decoder: DocumentDecoder, fields: [Document.Field]) {
        self.decoder = decoder
        self.fields = fields
        self.values = Dictionary(fields.map { ($0.key, $0.value) }) { first, _ in first }
    }

    var codingPath: [any CodingKey] { self.decoder.codingPath }
    var allKeys: [Key] { self.fields.compactMap { Key(stringValue: $0.key) } }

    func contains(_ key: Key) -> Bool {
        self.decoder.knownKeys?.append(key.stringValue)
        return self.values[key.stringValue] != nil
    }

    func decodeNil(forKey key: Key) throws -> Bool { try self.child(key).decodeNil() }

    func decode<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value {
        try self.child(key).decode(type)
    }

    func nestedContainer<Nested: CodingKey>(
        keyedBy type: Nested.Type, forKey key: Key
    ) throws -> KeyedDecodingContainer<Nested> {
        try self.superDecoder(forKey: key).container(keyedBy: type)
    }

    func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
        try self.superDecoder(forKey: key).unkeyedContainer()
    }

    func superDecoder() -> any Decoder { self.decoder }

    func superDecoder(forKey key: Key) throws -> any Decoder {
        let child = try self.child(key)
        self.decoder.nested.append(child)
        return child
    }

    private func child(_ key: Key) throws(DocumentError) -> DocumentDecoder {
        let name = key.stringValue
        self.decoder.knownKeys?.append(name)
        if let value = self.values[name] { return self.decoder.child(value, key: name) }
        // A required field is usually missing because it is misspelled, and then that is the place to show.
        let known = Set(self.decoder.knownKeys ?? [])
        for field in self.fields where !known.contains(field.key) && nearest(to: field.key, among: [name]) != nil {
            if Key.self == FieldKey.self || Key(stringValue: field.key) == nil {
                throw self.decoder.unknown(field, among: [name])
            }
        }
        throw DocumentError("\(self.decoder.name) lacks '\(name)'", at: self.decoder.document.knownPlace)
    }
}

/// The elements of a list.
struct SequenceContainer: UnkeyedDecodingContainer {
    let decoder: DocumentDecoder
    let elements: [Document]
    var currentIndex = 0

    var codingPath: [any CodingKey] { self.decoder.codingPath }
    var count: Int? { self.elements.count }
    var isAtEnd: Bool { self.currentIndex == self.elements.count }

    mutating func decodeNil() throws -> Bool {
        if try self.next().decodeNil() { return true }
        self.currentIndex -= 1
        return false
    }

    mutating func decode<Value: Decodable>(_ type: Value.Type) throws -> Value { try self.next().decode(type) }

    mutating func nestedContainer<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        try self.superDecoder().container(keyedBy: type)
    }

    mutating func nestedUnkeyedContainer() throws -> any UnkeyedDecodingContainer {
        try self.superDecoder().unkeyedContainer()
    }

    mutating func superDecoder() throws -> any Decoder {
        let child = try self.next()
        self.decoder.nested.append(child)
        return child
    }

    private mutating func next() throws(DocumentError) -> DocumentDecoder {
        guard !self.isAtEnd else {
            throw DocumentError("\(self.decoder.name) has too few elements", at: self.decoder.document.knownPlace)
        }
        defer { self.currentIndex += 1 }
        return self.decoder.child(self.elements[self.currentIndex], key: String(self.currentIndex))
    }
}
