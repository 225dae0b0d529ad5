package import FoundationEssentials
package import MeshAPI

/// A file below `/state` as a worker has left it. Journals store it.
package struct FileWrite: Codable, Sendable {
    /// Nil if it was deleted.
    package var data: Data?
    /// The worker's own order among the writes of concurrent steps.
    package var order: Int?
    /// The `base(of:)` what the run has read before it wrote. Nil if it has not looked at the file.
    package var base: String?
    /// The number of bytes at the end of `data` that the run has appended, if it has changed nothing else.
    package var appended: Int?

    package init(data: Data?) { self.data = data }

    private enum CodingKeys: String, CodingKey { case data, order, base, appended }

    /// Empty for a missing file.
    package static func base(of content: [UInt8]?) -> String { content.map { SHA256.digest(of: [$0]) } ?? "" }
}

/// An error as frames have it.
package struct FrameFailure: Codable, Sendable {
    package var code: String
    package var message: String
    package var hint: String?
    package var details: JSONValue?

    package init(_ error: AgentError) {
        self.code = error.code
        self.message = error.message
        self.hint = error.hint
        self.details = error.details
    }

    package var error: AgentError { AgentError(self.code, self.message, hint: self.hint ?? "", details: self.details) }
}

/// Usage as frames have it: counts of up to 32 bits, and a finite cost.
package struct FrameUsage: Codable, Sendable {
    private var tokensIn: UInt32?
    private var tokensOut: UInt32?
    private var cost: Double?
    package var model: String?

    package init(_ usage: Usage) {
        self.tokensIn = UInt32(clamping: usage.tokensIn)
        self.tokensOut = UInt32(clamping: usage.tokensOut)
        self.cost = usage.cost.isFinite ? usage.cost : 0
    }

    package var usage: Usage {
        Usage(tokensIn: Int(self.tokensIn ?? 0), tokensOut: Int(self.tokensOut ?? 0), cost: max(0, self.cost ?? 0))
    }

    private enum CodingKeys: String, CodingKey {
        case cost, model
        case tokensIn = "tokens_in"
        case tokensOut = "tokens_out"
    }
}

/// The fields that tell frames apart. The others stand beside them in the same object.
enum FrameKey: String, CodingKey { case type, key, data, step, reason, ms, count, index, keys, events, input, message }
