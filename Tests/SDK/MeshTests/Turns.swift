import Foundation

@testable import Mesh

/// The body of a message that calls a method.
func call(_ method: String, _ arguments: JSONValue = [:]) -> JSONValue {
    ["$method": .string(method), "args": arguments]
}

/// A `turn` frame.
func frame(
    _ body: JSONValue, kind: String = "ask", callback: JSONValue? = nil, state: JSONValue? = nil,
    with fields: [String: JSONValue] = [:]
)
    -> [UInt8]
{
    var message: [String: JSONValue] = ["id": "m", "kind": .string(kind), "body": body, "timer": "t"]
    message["callback"] = callback
    var frame: [String: JSONValue] = ["type": "turn", "id": 7, "message": .object(message)]
    frame["state"] = state
    return Array(JSONValue.object(frame.merging(fields) { $1 }).json.utf8)
}

extension Activation {
    mutating func take(_ frame: [UInt8]) async throws -> JSONValue {
        try JSONDecoder().decode(JSONValue.self, from: Data(try await self.answer(turn: frame)))
    }
}
