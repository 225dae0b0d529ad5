internal import FoundationEssentials

/// The `Encoder` of one value. It collects what the value encodes, since keys are written in sorted order.
final class JSONEncoding: Encoder {
    enum Node {
        case value(JSONValue)
        case raw([UInt8])
        case nested(JSONEncoding)

        init<Value: Encodable>(_ value: Value, at path: @autoclosure () -> JSONPath?) throws {
            if let text = exactly(value, String.self) {
                self = .value(.string(text))
            } else if let integer = exactly(value, Int.self) {
                self = .value(.integer(integer))
            } else if let integer = exactly(value, UInt64.self) {
                self.init(integer: integer)
            } else if let bool = exactly(value, Bool.self) {
                self = .value(.bool(bool))
            } else if let double = exactly(value, Double.self) {
                self = .value(.number(double))
            } else if let json = exactly(value, JSONValue.self) {
                self = .value(json)
            } else if let raw = exactly(value, RawJSON.self) {
                self = .raw(raw.bytes)
            } else if let data = exactly(value, Data.self) {
                self = .value(.string(data.base64EncodedString()))
            } else if let url = exactly(value, URL.self) {
                self = .value(.string(url.absoluteString))
            } else if let decimal = exactly(value, Decimal.self) {
                self = decimal.isNaN ? .value(.number(.nan)) : .raw(Array(decimal.description.utf8))
            } else {
                let encoding = JSONEncoding(at: path())
                try value.encode(to: encoding)
                self = encoding.single ?? .nested(encoding)
            }
        }

        fileprivate init(integer: some FixedWidthInteger) {
            self = Int(exactly: integer).map { .value(.integer($0)) } ?? .raw(Array(String(integer).utf8))
        }
    }

    struct Member {
        let key: String
        let node: Node
        /// The key's first eight bytes, which nearly always decide its order.
        fileprivate let rank: UInt64

        fileprivate init(key: String, node: Node) {
            var rank = UInt64(0)
            var shift = 56
            for byte in key.utf8 {
                guard shift >= 0 else { break }
                rank |= UInt64(byte) &<< shift
                shift -= 8
            }
            self.key = key
            self.node = node
            self.rank = rank
        }
    }

    // A value uses one of these three. One that encodes nothing is an empty object.
    var single: Node?
    fileprivate(set) var elements: [Node]?
    fileprivate(set) var members: [Member] = []
    fileprivate let path: JSONPath?

    fileprivate init(at path: JSONPath?) { self.path = path }

    var codingPath: [any CodingKey] { self.path?.keys ?? [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        self.members.reserveCapacity(8)
        return KeyedEncodingContainer(Members(encoding: self))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        if self.elements == nil { self.elements = [] }
        return Elements(encoding: self)
    }

    func singleValueContainer() -> any SingleValueEncodingContainer { self }

    /// The indices of the members, sorted by their keys. Of a key that was encoded twice, the last value counts.
    func order() -> [Int] {
        let members = self.members
        var order = Array(members.indices)
        order.sort {
            members[$0].rank != members[$1].rank
                ? members[$0].rank < members[$1].rank
                : members[$0].key.utf8.lexicographicallyPrecedes(members[$1].key.utf8)
        }
        func isReplaced(_ place: Int) -> Bool {
            place + 1 < order.count && members[order[place]].rank == members[order[place + 1]].rank
                && members[order[place]].key == members[order[place + 1]].key
        }
        return order.indices.contains(where: isReplaced)
            ? order.indices.filter { !isReplaced($0) }.map { order[$0] } : order
    }
}

/// The value if its static type is `Wanted`. Unlike `as?`, this costs one comparison and looks into no optional.
@inline(__always)
private func exactly<Value, Wanted>(_ value: Value, _ type: Wanted.Type) -> Wanted? {
    // The two types are the same.
    Value.self == type ? unsafe unsafeBitCast(value, to: type) : nil
}

extension JSONEncoding: SingleValueEncodingContainer {
    func encodeNil() { self.single = .value(.null) }
    func encode(_ value: Int8) { self.single = Node(integer: value) }
    func encode(_ value: Int16) { self.single = Node(integer: value) }
    func encode(_ value: Int32) { self.single = Node(integer: value) }
    func encode(_ value: Int64) { self.single = Node(integer: value) }
    func encode(_ value: Int128) { self.single = Node(integer: value) }
    func encode(_ value: UInt) { self.single = Node(integer: value) }
    func encode(_ value: UInt8) { self.single = Node(integer: value) }
    func encode(_ value: UInt16) { self.single = Node(integer: value) }
    func encode(_ value: UInt32) { self.single = Node(integer: value) }
    func encode(_ value: UInt128) { self.single = Node(integer: value) }
    func encode(_ value: some Encodable) throws { self.single = try Node(value, at: self.path) }

    /// A `Float` has fewer digits than the `Double` of the same value.
    func encode(_ value: Float) {
        let text = JSONWriter.withoutZeroFraction(value.description)
        self.single = .value(value.isFinite ? .numeral(JSONNumber(unchecked: text)) : .number(Double(value)))
    }
}

private struct Members<Key: CodingKey>: KeyedEncodingContainerProtocol {
    let encoding: JSONEncoding

    var codingPath: [any CodingKey] { self.encoding.codingPath }

    func encodeNil(forKey key: Key) { self.add(.value(.null), key) }
    func encode(_ value: String, forKey key: Key) { self.add(.value(.string(value)), key) }
    func encode(_ value: Bool, forKey key: Key) { self.add(.value(.bool(value)), key) }
    func encode(_ value: Int, forKey key: Key) { self.add(.value(.integer(value)), key) }
    func encode(_ value: UInt64, forKey key: Key) { self.add(.init(integer: value), key) }
    func encode(_ value: Int128, forKey key: Key) { self.add(.init(integer: value), key) }
    func encode(_ value: UInt128, forKey key: Key) { self.add(.init(integer: value), key) }

    func encode(_ value: some Encodable, forKey key: Key) throws {
        self.add(try .init(value, at: JSONPath(self.encoding.path, key)), key)
    }

    func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type, forKey key: Key) -> KeyedEncodingContainer<
        Nested
    > {
        self.child(key).container(keyedBy: type)
    }

    func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer { self.child(key).unkeyedContainer() }
    func superEncoder() -> any Encoder { self.child(JSONPath.Key.parent) }
    func superEncoder(forKey key: Key) -> any Encoder { self.child(key) }

    private func add(_ node: JSONEncoding.Node, _ key: some CodingKey) {
        self.encoding.members.append(JSONEncoding.Member(key: key.stringValue, node: node))
    }

    /// A second request for a key continues the first container.
    private func child(_ key: some CodingKey) -> JSONEncoding {
        let name = key.stringValue
        if case .nested(let child)? = self.encoding.members.last(where: { $0.key == name })?.node { return child }
        let child = JSONEncoding(at: JSONPath(self.encoding.path, key))
        self.add(.nested(child), key)
        return child
    }
}

private struct Elements: UnkeyedEncodingContainer {
    let encoding: JSONEncoding

    var codingPath: [any CodingKey] { self.encoding.codingPath }
    var count: Int { self.encoding.elements?.count ?? 0 }
    private var nextPath: JSONPath { JSONPath(self.encoding.path, JSONPath.Key(intValue: self.count)) }

    func encodeNil() { self.add(.value(.null)) }
    func encode(_ value: Int128) { self.add(.init(integer: value)) }
    func encode(_ value: UInt128) { self.add(.init(integer: value)) }
    func encode(_ value: some Encodable) throws { self.add(try .init(value, at: self.nextPath)) }

    func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type) -> KeyedEncodingContainer<Nested> {
        self.superEncoder().container(keyedBy: type)
    }

    func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer { self.superEncoder().unkeyedContainer() }

    func superEncoder() -> any Encoder {
        let child = JSONEncoding(at: self.nextPath)
        self.add(.nested(child))
        return child
    }

    private func add(_ node: JSONEncoding.Node) { self.encoding.elements?.append(node) }
}
