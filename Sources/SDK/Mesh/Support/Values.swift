internal import MeshAPI
internal import MeshActors
internal import MeshRuns

/// A value on its way between agents. It becomes JSON only where it must.
typealias Payload = any Encodable & Sendable

extension ExactJSON {
    /// The JSON form of a user's value, if it decodes to the same value.
    init(_ value: some Encodable, as what: @autoclosure () -> String) throws(AgentError) {
        try self.init(unchecked: value, as: what())
        try self.check(isFormOf: value, as: what())
    }

    /// The JSON form of a user's value that is only shown or compared. Its encoder may throw.
    init<Value: Encodable>(unchecked value: Value, as what: @autoclosure () -> String) throws(AgentError) {
        switch value {
        case let value as ExactJSON: self = value
        case let value as JSONValue: self = value.exact
        case let value as String: self = .string(value)
        default:
            do { self = try JSON.decode(from: JSON.encode(checking: value)) } catch {
                var reason = "\(error)"
                if case EncodingError.invalidValue(_, let context) = error,
                    context.debugDescription.hasPrefix("JSON has no")
                {
                    // The value encodes, with a text in place of the number.
                    let path = (try? JSON.decode(ExactJSON.self, from: JSON.encode(value)))?.pathOfNonFinite ?? []
                    reason =
                        context.debugDescription
                        + (path.isEmpty ? "" : ", which is in '\(path.joined(separator: "."))'")
                }
                throw AgentError(.invalidValue, "\(what()) cannot be encoded as JSON: \(reason)")
            }
        }
    }

    /// Throws unless this JSON decodes to `value`.
    func check<Value: Encodable>(isFormOf value: Value, as what: @autoclosure () -> String) throws(AgentError) {
        guard Value.self != ExactJSON.self, Value.self != JSONValue.self else { return }
        try readBack(value, as: what()) { try JSON.decode($0, from: JSON.encode(self)) }
    }

    private var pathOfNonFinite: [String]? {
        if let text = self.string { return ["NaN", "Infinity", "-Infinity"].contains(text) ? [] : nil }
        let children = self.object.map(Array.init) ?? (self.array ?? []).enumerated().map { (key: "\($0)", value: $1) }
        for (key, child) in children { if let path = child.pathOfNonFinite { return [key] + path } }
        return nil
    }

    /// The schema of a type, as far as it is known without a value.
    static func schema(of type: Any.Type) -> ExactJSON {
        switch type {
        case is String.Type: ["type": "string"]
        case is Bool.Type: ["type": "boolean"]
        case is any BinaryInteger.Type: ["type": "integer"]
        case is any BinaryFloatingPoint.Type: ["type": "number"]
        case let list as any List.Type: ["type": "array", "items": self.schema(of: list.elementType)]
        default: [:]
        }
    }
}

/// Throws `invalid_value` unless `decode` gives the same value again.
func readBack(_ value: some Encodable, as what: @autoclosure () -> String, decode: (any Decodable.Type) throws -> Any)
    throws(AgentError)
{
    do { try ReadBack.check(value, decode: decode) } catch {
        throw AgentError(.invalidValue, error.message(about: what()), hint: error.fix)
    }
}

private protocol List { static var elementType: Any.Type { get } }

extension Array: List {
    fileprivate static var elementType: Any.Type { Element.self }
}

/// The value itself if it has the wanted type, and otherwise what its JSON decodes to.
func convert<Value: Decodable>(
    _ value: some Encodable, to type: Value.Type = Value.self, code: AgentError.Code, as what: @autoclosure () -> String
) throws(AgentError) -> Value {
    if let value = value as? Value { return value }
    let json = try ExactJSON(unchecked: value, as: what())
    do { return try JSON.decode(type, from: JSON.encode(json)) } catch {
        let reason =
            switch error as? DecodingError {
            case .keyNotFound(let key, let context)?:
                "it lacks '\((context.codingPath + [key]).map { $0.intValue.map { "\($0)" } ?? $0.stringValue }.joined(separator: "."))'"
            case .typeMismatch(_, let context)?, .valueNotFound(_, let context)?, .dataCorrupted(let context)?:
                (context.codingPath.map(\.stringValue) + [context.debugDescription]).joined(separator: ": ")
            default: "\(error)"
            }
        throw AgentError(code, "\(what()) is not a \(type): \(reason)")
    }
}

extension AgentError {
    /// What a user's code threw, as its callers see it: the same in one process and on a mesh.
    init(thrown error: any Error) {
        guard error is AgentError || error is CancellationError else {
            self.init(
                wrapping: AgentError(.handlerError, "\(error)", details: ["type": .string("\(type(of: error))")]))
            return
        }
        self.init(wrapping: error)
    }

    /// Reads the `error` of a frame or a response.
    init(json: ExactJSON) {
        self.init(
            json["code"]?.string ?? "internal", json["message"]?.string ?? json.text, hint: json["hint"]?.string ?? "",
            details: json["details"])
    }

    static func aborted(_ id: String) -> AgentError { AgentError(.canceled, "the run \(id) was aborted") }
}
