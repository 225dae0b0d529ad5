internal import FoundationEssentials
internal import MeshAPI

/// Derives JSON Schemas by watching what a type's `init(from:)` asks for. What it cannot see stays unconstrained.
enum DerivedSchema {
    static func of(_ type: (some Decodable).Type) -> ExactJSON { Probe.describe(type, inside: []).schema }

    static func ofArguments<Value: Decodable>(_ type: Value.Type) -> ExactJSON {
        let probe = Probe(inside: [type])
        let isComplete = (try? Value(from: probe)) != nil && !probe.takesAnyKey
        var schema = probe.objectSchema
        if isComplete { schema["additionalProperties"] = false }
        return .object(schema)
    }

    /// No field is required, since the initial state supplies those that are not stored.
    static func ofState<Value: Decodable>(_ type: Value.Type, initial: JSONObject) -> ExactJSON {
        let probe = Probe(inside: [type], initial: .object(initial))
        var schema = probe.schema(of: type).schema
        schema["required"] = nil
        return .object(schema)
    }

    /// A row is described like an element of a state's list, so that the node sees which keys the code reads.
    static func ofRow(_ type: (some Decodable).Type) -> ExactJSON {
        Probe.describe(type, inside: [], initial: ExactJSON.null).schema
    }

    /// The first of `names` that is none of the type's coding keys.
    static func firstUnknown<Value: Decodable>(of names: [String], in type: Value.Type) -> String? {
        let probe = Probe(inside: [type], readsFields: false)
        // A struct without properties asks for no container.
        if (try? Value(from: probe)) != nil { return names.first }
        return probe.keyType.flatMap { keys in names.first { keys.init(stringValue: $0) == nil } }
    }
}

/// A decoder that records each field, and answers with a sample so that the type goes on to the next.
private final class Probe: Decoder {
    struct Opaque: Error {}

    private static let depthMax = 8
    private static let samples = ["0", #""""#, "false", "[]", "{}", #""00000000-0000-0000-0000-000000000000""#]

    let codingPath: [any CodingKey] = []
    let userInfo: [CodingUserInfoKey: Any] = [:]
    /// The types that are being described, which may refer to themselves.
    let outer: [Any.Type]
    private let readsFields: Bool
    private(set) var keyType: (any CodingKey.Type)?
    private(set) var properties = JSONObject()
    private var required: [ExactJSON] = []
    var optional: Set<String> = []
    var takesAnyKey = false
    /// Set within a state: its initial value at this place, or null. It supplies the samples that cannot be guessed.
    private let initial: ExactJSON?
    /// Without optional fields, a decoder goes on to the keys that it falls back to.
    var hasOptionals = true

    init(inside outer: [Any.Type], readsFields: Bool = true, initial: ExactJSON? = nil) {
        (self.outer, self.readsFields, self.initial) = (outer, readsFields, initial)
    }

    var objectSchema: Frame {
        ["type": "object", "properties": .object(self.properties), "required": .array(self.required)]
    }

    /// Within a state, `x-reads` has the further keys that the type reads, so that the node takes none for dropped.
    func schema<Value: Decodable>(of type: Value.Type) -> (schema: Frame, sample: Value?) {
        let sample = try? Value(from: self)
        var schema = self.objectSchema
        guard self.initial != nil else { return (schema, sample) }
        let fallback = Probe(inside: self.outer)
        fallback.hasOptionals = false
        _ = try? Value(from: fallback)
        let aliases = fallback.optional.union(fallback.properties.keys).subtracting(self.properties.keys).sorted()
        if !aliases.isEmpty { schema["x-reads"] = .array(aliases.map(ExactJSON.string)) }
        if sample == nil || self.takesAnyKey { schema["x-reads"] = true }
        return (schema, sample)
    }

    static func describe<Value: Decodable>(_ type: Value.Type, inside outer: [Any.Type], initial: ExactJSON? = nil)
        -> (schema: ExactJSON, sample: Value?)
    {
        let sample = (self.samples + (initial.map { [$0.json] } ?? [])).lazy.compactMap {
            try? JSON.decode(type, from: $0.utf8)
        }.first
        guard outer.count < self.depthMax, !outer.contains(where: { $0 == type }) else { return ([:], sample) }
        // In JSON these two are scalars, although their own initializers ask for fields.
        if type == Decimal.self || type == URL.self {
            var schema: Frame = ["type": type == URL.self ? "string" : "number"]
            // A registered schema may list those fields, which no state has.
            if initial != nil { schema["x-reads"] = true }
            return (.object(schema), sample ?? URL(string: "about:blank") as? Value)
        }
        if let list = type as? any DecodableList.Type {
            // The initial elements are no samples. The node would take the fields that they reveal for new ones.
            let items = list.items(inside: outer, initial: initial.map { _ in ExactJSON.null })
            return (["type": "array", "items": items], sample)
        }
        if initial != nil, let collection = type as? any StateCollection.Type {
            return (collection.stateSchema(inside: outer), sample)
        }
        if let cases = (type as? any (CaseIterable & RawRepresentable & Encodable).Type)?.encodedCases,
            let first = cases.first
        {
            return (["enum": .array(cases)], try? JSON.decode(type, from: JSON.encode(first)))
        }
        let probe = Probe(inside: outer + [type], initial: initial)
        let (schema, value) = probe.schema(of: type)
        return (probe.keyType == nil ? .schema(of: type) : .object(schema), value ?? sample)
    }

    func record<Value: Decodable>(_ type: Value.Type, as name: String) -> Value? {
        let (schema, sample) = Self.describe(type, inside: self.outer, initial: self.initial.map { $0[name] ?? .null })
        let isOptional = self.optional.contains(name)
        if !isOptional, self.properties[name] == nil { self.required.append(.string(name)) }
        self.properties[name] = isOptional && schema != [:] ? ["anyOf": [schema, ["type": "null"]]] : schema
        return sample
    }

    func container<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        self.keyType = type
        guard self.readsFields else { throw Opaque() }
        return KeyedDecodingContainer(Fields(probe: self))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer { throw Opaque() }
    func singleValueContainer() throws -> any SingleValueDecodingContainer { throw Opaque() }
}

private struct Fields<Key: CodingKey>: KeyedDecodingContainerProtocol {
    let probe: Probe
    let codingPath: [any CodingKey] = []

    var allKeys: [Key] {
        self.probe.takesAnyKey = true
        return []
    }

    /// `decodeIfPresent` begins with this question.
    func contains(_ key: Key) -> Bool {
        self.probe.optional.insert(key.stringValue)
        return self.probe.hasOptionals
    }

    func decodeNil(forKey key: Key) -> Bool { !self.contains(key) }

    func decode<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value {
        guard let sample = self.probe.record(type, as: key.stringValue) else { throw Probe.Opaque() }
        return sample
    }

    func decodeIfPresent<Value: Decodable>(_ type: Value.Type, forKey key: Key) -> Value? {
        self.contains(key) ? self.probe.record(type, as: key.stringValue) : nil
    }

    func nestedContainer<Nested>(keyedBy: Nested.Type, forKey: Key) throws -> KeyedDecodingContainer<Nested> {
        throw Probe.Opaque()
    }

    func nestedUnkeyedContainer(forKey: Key) throws -> any UnkeyedDecodingContainer { throw Probe.Opaque() }
    func superDecoder() throws -> any Decoder { throw Probe.Opaque() }
    func superDecoder(forKey: Key) throws -> any Decoder { throw Probe.Opaque() }
}

private protocol DecodableList { static func items(inside outer: [Any.Type], initial: ExactJSON?) -> ExactJSON }

extension Array: DecodableList where Element: Decodable {
    fileprivate static func items(inside outer: [Any.Type], initial: ExactJSON?) -> ExactJSON {
        Probe.describe(Element.self, inside: outer, initial: initial).schema
    }
}

/// A collection whose elements only a state's schema describes, so that the node sees a field that they lose.
private protocol StateCollection { static func stateSchema(inside outer: [Any.Type]) -> ExactJSON }

extension Set: StateCollection where Element: Decodable {
    fileprivate static func stateSchema(inside outer: [Any.Type]) -> ExactJSON {
        let items = Probe.describe(Element.self, inside: outer, initial: ExactJSON.null).schema
        return ["type": "array", "items": items]
    }
}

extension Dictionary: StateCollection where Key == String, Value: Decodable {
    fileprivate static func stateSchema(inside outer: [Any.Type]) -> ExactJSON {
        let values = Probe.describe(Value.self, inside: outer, initial: ExactJSON.null).schema
        return ["type": "object", "additionalProperties": values]
    }
}

extension CaseIterable where Self: Encodable {
    fileprivate static var encodedCases: [ExactJSON]? { try? self.allCases.map { try ExactJSON($0, as: "a case") } }
}
