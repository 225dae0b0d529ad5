internal import MeshAPI
internal import MeshRuns

/// A value on its way between agents. It becomes JSON only where it must.
typealias Payload = any Encodable & Sendable

extension ExactJSON {
    /// The JSON form of a user's value, whose encoder may throw.
    init(_ value: some Encodable, as what: @autoclosure () -> String) throws(AgentError) {
        switch value {
        case let value as ExactJSON: self = value
        case let value as JSONValue: self = value.exact
        case let value as String: self = .string(value)
        default:
            do { self = try JSON.decode(from: JSON.encode(checking: value)) } catch {
                throw AgentError(.invalidValue, "\(what()) cannot be encoded as JSON: \(error)")
            }
        }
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

private protocol List { static var elementType: Any.Type { get } }

extension Array: List {
    fileprivate static var elementType: Any.Type { Element.self }
}

/// The value itself if it has the wanted type, and otherwise what its JSON decodes to.
func convert<Value: Decodable>(
    _ value: some Encodable, to type: Value.Type = Value.self, code: AgentError.Code, as what: @autoclosure () -> String
) throws(AgentError) -> Value {
    if let value = value as? Value { return value }
    let json = try ExactJSON(value, as: what())
    do { return try JSON.decode(type, from: JSON.encode(json)) } catch {
        let reason =
            switch error as? DecodingError {
            case .keyNotFound(let key, _)?: "it lacks '\(key.stringValue)'"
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
