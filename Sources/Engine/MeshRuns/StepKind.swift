/// What a step does. The texts are stored, and are part of step keys. Workers and agents may use further kinds.
package struct StepKind: RawRepresentable, Hashable, Codable, Sendable, CustomStringConvertible {
    // Work.
    package static let step = Self("step")
    package static let model = Self("model")
    package static let tool = Self("tool")
    package static let body = Self("body")
    package static let undo = Self("undo")
    package static let graph = Self("graph")
    package static let memory = Self("memory")
    package static let guardrail = Self("guardrail")
    package static let rateLimit = Self("rate_limit")
    package static let remoteAgent = Self("a2a")
    package static let divert = Self("divert")
    package static let toolListing = Self("tools")
    // What the node records beside a model's step, and no function asks for.
    package static let cut = Self("cut")
    package static let steer = Self("steer")
    package static let recall = Self("recall")
    // Waits, which the run actor ends.
    package static let agent = Self("agent")
    package static let sleep = Self("sleep")
    package static let question = Self("question")
    package static let signal = Self("signal")
    package static let actor = Self("actor")
    // Values and decisions that a replay must repeat.
    package static let now = Self("now")
    package static let random = Self("random")
    package static let uuid = Self("uuid")
    package static let patch = Self("patch")
    package static let race = Self("race")
    package static let sequence = Self("sequence")
    package static let zip = Self("zip")
    package static let timeout = Self("timeout")
    package static let recover = Self("recover")
    package static let note = Self("note")
    package static let refused = Self("refused")

    package let rawValue: String

    package init(rawValue: String) { self.rawValue = rawValue }
    package init(_ text: String) { self.rawValue = text }

    package var description: String { self.rawValue }
    package var isBesideModel: Bool { self == .cut || self == .steer || self == .recall }
    /// It records which branch has decided, and a replay executes only that one.
    package var isDecision: Bool { self == .race || self == .sequence || self == .zip }
}
