internal import MeshAPI
internal import MeshRuns

/// An actor's final answer that it will not do what a message asks. The turn changes nothing, and is not retried.
///
/// ```swift
/// throw ActorRefusal("no_funds", "the balance is too low")
/// ```
///
/// The caller gets an `AgentError` with the same fields. An `AgentError` that a turn throws is a fault, since it may
/// only be passing that error on. The exception is the `context.error` of a callback, which is a refusal.
public struct ActorRefusal: Error, Hashable, Sendable, CustomStringConvertible {
    /// Stable, for programs.
    public var code: String
    /// What has happened, for people.
    public var message: String
    /// What the caller can do about it.
    public var hint: String
    /// Facts for programs: up to 16 KiB as JSON.
    public var details: [String: JSONValue]

    /// Creates a refusal.
    public init(_ code: String, _ message: String, hint: String = "", details: [String: JSONValue] = [:]) {
        self.code = code
        self.message = message
        self.hint = hint
        self.details = details
    }

    /// The message and the hint.
    public var description: String { self.hint.isEmpty ? self.message : "\(self.message); \(self.hint)" }
}

/// The `error` in the answer of a turn.
struct TurnError: Encodable {
    private static let textMax = 4_000
    private static let detailBytesMax = 16 << 10

    private var code: String
    private var message: String
    private var hint: String
    private var details: ExactJSON?
    private var final: Bool

    /// - Parameters:
    ///   - error: what the turn has thrown.
    ///   - code: a virtual actor's code for the stage that threw. Nil takes that of an `AgentError`, or else `handler_error`.
    init(_ error: any Error, code: String? = nil) {
        let known = error as? AgentError
        if let refusal = error as? ActorRefusal {
            (self.code, self.message, self.hint, self.final) = (refusal.code, refusal.message, refusal.hint, true)
            self.details = refusal.details.isEmpty ? nil : JSONValue.object(refusal.details).exact
        } else {
            self.code = code ?? known?.code ?? AgentError.Code.handlerError.rawValue
            self.message = code == nil ? known?.message ?? "\(error)" : "\(error)"
            self.hint = known?.hint ?? ""
            // Another try cannot help a virtual actor that is unable to decode its message.
            self.final = code == AgentError.Code.invalidInput.rawValue
            self.details = known?.exactDetails ?? ["type": .string("\(type(of: error))")]
        }
        self.message = String(self.message.prefix(Self.textMax))
        self.hint = String(self.hint.prefix(Self.textMax))
        if let details = self.details, details.object == nil { self.details = ["value": details] }
        if let details = self.details,
            details.depth > AgentLimits.valueDepthMax || JSON.encode(details).count > Self.detailBytesMax
        {
            self.details = ["note": "the details were dropped, since they exceed 16 KiB or 64 levels of nesting"]
        }
    }

    /// The `answer` frame for the turn of an activation.
    func frame(activation: ExactJSON, message: String) -> [UInt8] {
        let answer: ExactJSON = ["id": .string(message), "error": ExactJSON(encoding: self)]
        return JSON.encode(["type": "answer", "id": activation, "answer": answer] as Frame)
    }
}
