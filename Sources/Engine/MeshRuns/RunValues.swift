internal import FoundationEssentials
package import MeshAPI
internal import MeshCore

/// The limits of runs.
public enum AgentLimits {
    /// The size limit for a run's input with its context, a step's result, a step's text and a run's output, as JSON.
    public static let valueBytesMax = 16 << 20
    /// The deepest nesting of arrays and objects in such a value.
    public static let valueDepthMax = 64
    /// The deepest nesting of runs that call runs.
    package static let callDepthMax = 16

    /// Refuses a request or a frame whose value is far too large, without parsing it. `checkSize` has the exact limit.
    package static func checkUnparsed(_ object: [UInt8], as name: String, except other: String? = nil)
        throws(AgentError)
    {
        // Leaves room for the fields around the value.
        let limit = self.valueBytesMax + (64 << 10)
        guard object.count > limit, let sizes = try? JSON.decode([String: JSON.Size].self, from: object) else { return }
        let bytes = sizes.reduce(0) { $0 + ($1.key == other ? 0 : $1.value.bytes) }
        if bytes > limit { throw .tooLarge(name, bytes: bytes) }
    }
}

extension AgentError {
    /// Recorded for a step that was interrupted by a cancel, a timeout or the end of a race.
    package static let canceled = AgentError(.canceled, "the step was canceled")

    fileprivate static func tooLarge(_ name: String, bytes: Int) -> AgentError {
        AgentError(
            .tooLarge, "\(name) has \(bytes) bytes as JSON; the limit is \(AgentLimits.valueBytesMax >> 20) MiB",
            hint: "store it as an artifact, and pass its key")
    }

    /// Whatever a function or a step threw, within a bounded size.
    package init(wrapping error: any Error) {
        switch error {
        case let error as AgentError: self = error
        case is CancellationError: self = .canceled
        case let error as MeshError: self.init(error.code.rawValue, error.message, hint: error.hint)
        default: self.init(.internal, plainText(of: error))
        }
        func clipped(_ text: String, _ count: Int) -> String {
            String(String.UnicodeScalarView(text.unicodeScalars.prefix(count)))
        }
        (self.code, self.message, self.hint) = (
            clipped(self.code, 64), clipped(self.message, 4_096), clipped(self.hint, 1_024)
        )
        guard let details = self.details?.object else { return }
        // The end of a traceback says the most.
        let kept = details.filter { $0.value.depth <= 8 }.mapValues { value in
            value.string.map { JSONValue.string(String(decoding: $0.utf8.suffix(16_384), as: UTF8.self)) } ?? value
        }
        self.details = .object(
            JSON.encode(JSONValue.object(kept)).count <= 64 << 10
                ? kept : kept.filter { $0.value.json.utf8.count <= 256 })
    }

    /// The pause that the error asks for before the next try.
    package var namedPause: Duration? { self.details?["retry_after_ms"]?.integer.map { .milliseconds(max(0, $0)) } }

    /// For an error without details.
    package mutating func name(pause: Duration) {
        self.details = ["retry_after_ms": .integer(Int(max(.zero, pause).timerMilliseconds))]
    }

    static func flow(_ rule: String, got value: JSONValue) -> AgentError {
        AgentError(.invalidFlowValue, "\(rule), not \(value.json.prefix(200))", hint: "convert it with a map step")
    }

    var json: JSONValue {
        ["code": .string(self.code), "message": .string(self.message), "hint": .string(self.hint)]
    }
}

extension JSONValue {
    /// The JSON form of any encodable value.
    package init(encoding value: some Encodable) {
        self = value as? JSONValue ?? (try? JSON.decode(from: JSON.encode(value))) ?? .null
    }

    package func checkSize(as name: String) throws(AgentError) {
        guard self.depth <= AgentLimits.valueDepthMax else {
            throw AgentError(.tooLarge, "\(name) is nested more than \(AgentLimits.valueDepthMax) levels deep")
        }
        let bytes = JSON.encode(self).count
        guard bytes <= AgentLimits.valueBytesMax else { throw .tooLarge(name, bytes: bytes) }
    }
}

extension Duration {
    /// At most a year, which is as far as timers reach.
    package var timerMilliseconds: UInt64 { min(self, .seconds(365 * 86_400)).wholeMilliseconds }

    package var wholeMilliseconds: UInt64 {
        UInt64(clamping: self.components.seconds) * 1_000
            + UInt64(clamping: self.components.attoseconds / 1_000_000_000_000_000)
    }
}

/// 32 hexadecimal digits that depend only on the parts.
package func digest(_ parts: String...) -> String {
    let fingerprint = Fingerprint(of: parts.map { "\($0.utf8.count):\($0)" }.joined().utf8)
    return hexadecimal(fingerprint.high) + hexadecimal(fingerprint.low)
}
