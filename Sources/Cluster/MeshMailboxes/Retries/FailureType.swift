/// What kind of failure ended a turn, as definitions name it: one of ours, or the code of an error that the handler
/// answered.
public struct FailureType: Hashable, Sendable, CustomStringConvertible {
    public static let nameBytesMax = 64

    /// The handler died, or broke the protocol.
    public static let crashed = FailureType("crashed")
    /// It did not answer in time.
    public static let timeout = FailureType("timeout")
    /// The machine that ran the turn is gone.
    public static let hostLost = FailureType("host_lost")
    /// An error of a transactional handler that another attempt may not have.
    public static let fault = FailureType("$fault")
    /// A transactional handler has refused the message on purpose. No rule can name it.
    public static let refusal = FailureType("handler's refusal")
    /// No worker could take the message now. That is no attempt, and no rule can name it.
    public static let postponed = FailureType("no worker")

    public let description: String

    public init(_ name: some StringProtocol) { self.description = String(name) }

    /// Names that can be written in a definition.
    public var isNameable: Bool {
        1...Self.nameBytesMax ~= self.description.utf8.count
            && self.description.utf8.allSatisfy { $0 > 0x20 && $0 != 0x7F }
    }
}
