internal import HTTPTypes
internal import MeshAPI
internal import MeshCore
internal import MeshRuns

/// The members of a request's body. It knows which of them have had no effect.
struct Parameters {
    /// Leaves room for the levels around a value in a run's context.
    private static let depthMax = AgentLimits.valueDepthMax - 8
    private static let namesMax = 32

    let body: JSONValue
    /// Chat completions have always accepted any parameter, so they report what the other routes refuse.
    private let isLenient: Bool
    private var unused: Set<String>

    init(_ bytes: [UInt8], isLenient: Bool = false) throws(MeshError) {
        guard let body = try? JSON.decode(JSONValue.self, from: bytes), let members = body.object else {
            throw MeshError(.invalidArgument, "the body is not a JSON object")
        }
        self.body = body
        self.isLenient = isLenient
        self.unused = Set(members.filter { ![.null, [], [:]].contains($0.value) }.keys)
    }

    /// For values that an earlier request has had checked.
    init() {
        self.body = [:]
        self.isLenient = true
        self.unused = []
    }

    /// Names the parameters that nobody has taken, and those that were passed over.
    var headers: HTTPFields {
        let names = self.unused.sorted().prefix(Self.namesMax).map { name in
            String(
                name.prefix(64).map { $0.isASCII && ($0.isLetter || $0.isNumber || "_-.[]".contains($0)) ? $0 : "?" })
        }
        return names.isEmpty ? [:] : [.ignoredParameters: names.joined(separator: ", ")]
    }

    /// Nil if it is missing or null.
    mutating func take(_ name: String) throws(MeshError) -> JSONValue? {
        self.unused.remove(name)
        guard let value = self.body[name], value != .null else { return nil }
        guard value.depth > Self.depthMax else { return value }
        try self.refuse(name, "is nested more than \(Self.depthMax) levels deep")
        return nil
    }

    mutating func take<Value>(_ name: String, as type: String, _ convert: (JSONValue) -> Value?) throws(MeshError)
        -> Value?
    {
        guard let json = try self.take(name) else { return nil }
        if let value = convert(json) { return value }
        try self.refuse(name, "must be \(type)")
        return nil
    }

    mutating func flag(_ name: String) throws(MeshError) -> Bool? { try self.take(name, as: "true or false", \.bool) }

    mutating func text(_ name: String) throws(MeshError) -> String? { try self.take(name, as: "a string", \.string) }

    /// One member of an object, whose other members have no effect.
    mutating func take(_ member: String, of name: String) throws(MeshError) -> JSONValue? {
        let members = try self.take(name, as: "an object", \.object)?.filter { $0.value != .null }
        for other in members?.keys ?? [] where other != member { self.passOver("\(name).\(other)") }
        return members?[member]
    }

    /// Notes that a member which `take(_:of:)` has passed over has an effect.
    mutating func use(_ name: String) { self.unused.remove(name) }

    mutating func passOver(_ name: String) { self.unused.insert(name) }

    mutating func refuse(_ name: String, _ reason: String) throws(MeshError) {
        guard self.isLenient else { throw MeshError(.invalidArgument, "'\(name)' \(reason)") }
        self.passOver(name)
    }
}

extension HTTPField.Name {
    static let ignoredParameters = Self("Meshnode-Ignored-Parameters") ?? .eTag
}
