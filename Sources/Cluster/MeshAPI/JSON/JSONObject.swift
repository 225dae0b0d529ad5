/// The members of a JSON object, in order. It is used like a dictionary, and a new key goes to the end.
///
/// Equality ignores the order. Keys are the same only if their bytes are, whatever Unicode says about them.
public struct JSONObject: Sendable {
    public typealias Element = (key: String, value: JSONValue)

    private struct ExactKey: Hashable {
        let text: String

        static func == (left: Self, right: Self) -> Bool { left.text.hasSameBytes(as: right.text) }
    }

    /// Up to this many members, a search is faster than a hash table.
    private static let searchedMax = 16

    private(set) var members: [Element] = []
    private var positions: [ExactKey: Int]?

    public init() {}

    /// Sorts the keys, since a dictionary's own order differs between processes.
    public init(_ dictionary: [String: JSONValue]) {
        self.init(distinct: dictionary.sorted { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) })
    }

    private init(distinct members: [Element]) {
        self.members = members
        self.index()
    }

    /// The members without their order.
    public var dictionary: [String: JSONValue] {
        Dictionary(self.members.lazy.map { ($0.key, $0.value) }) { first, _ in first }
    }

    public var keys: [String] { self.members.map(\.key) }
    public var values: [JSONValue] { self.members.map(\.value) }

    public subscript(key: String) -> JSONValue? {
        get { self.position(of: key).map { self.members[$0].value } }
        set {
            guard let newValue else {
                _ = self.removeValue(forKey: key)
                return
            }
            guard let position = self.position(of: key) else { return self.append(key, newValue) }
            self.members[position].value = newValue
        }
    }

    @discardableResult
    public mutating func removeValue(forKey key: String) -> JSONValue? {
        guard let position = self.position(of: key) else { return nil }
        defer { self.index() }
        return self.members.remove(at: position).value
    }

    public func filter(_ isIncluded: (Element) throws -> Bool) rethrows -> JSONObject {
        JSONObject(distinct: try self.members.filter(isIncluded))
    }

    public func mapValues(_ transform: (JSONValue) throws -> JSONValue) rethrows -> JSONObject {
        var copy = self
        copy.members = try self.members.map { ($0.key, try transform($0.value)) }
        return copy
    }

    public func compactMapValues(_ transform: (JSONValue) throws -> JSONValue?) rethrows -> JSONObject {
        JSONObject(distinct: try self.members.compactMap { key, value in try transform(value).map { (key, $0) } })
    }

    /// `combine` gets the present and the new value of a key that both have.
    public func merging(_ other: JSONObject, uniquingKeysWith combine: (JSONValue, JSONValue) -> JSONValue)
        -> JSONObject
    {
        var merged = self
        for (key, value) in other { merged[key] = merged[key].map { combine($0, value) } ?? value }
        return merged
    }

    private mutating func append(_ key: String, _ value: JSONValue) {
        self.positions?[ExactKey(text: key)] = self.members.count
        self.members.append((key, value))
        if self.positions == nil { self.index() }
    }

    private mutating func index() {
        guard self.members.count > Self.searchedMax else {
            self.positions = nil
            return
        }
        self.positions = Dictionary(
            uniqueKeysWithValues: self.members.enumerated().map { (ExactKey(text: $1.key), $0) })
    }

    private func position(of key: String) -> Int? {
        if let positions { return positions[ExactKey(text: key)] }
        let count = key.utf8.count
        return self.members.indices.first {
            self.members[$0].key.utf8.count == count && ExactKey(text: self.members[$0].key) == ExactKey(text: key)
        }
    }
}

extension JSONObject: RandomAccessCollection {
    public var startIndex: Int { 0 }
    public var endIndex: Int { self.members.count }
    public subscript(position: Int) -> Element { self.members[position] }
}

extension JSONObject: Hashable {
    public static func == (left: JSONObject, right: JSONObject) -> Bool {
        left.count == right.count && left.members.allSatisfy { right[$0.key] == $0.value }
    }

    public func hash(into hasher: inout Hasher) {
        var sum = 0
        for (key, value) in self.members {
            var member = hasher
            member.combine(key)
            member.combine(value)
            sum &+= member.finalize()
        }
        hasher.combine(sum)
    }
}

extension JSONObject: ExpressibleByDictionaryLiteral {
    /// Sorts the keys, as for a dictionary.
    public init(dictionaryLiteral members: (String, JSONValue)...) {
        self.init(Dictionary(members) { _, last in last })
    }
}
