/// One try of a committed message. A handler derives the idempotency keys of its own requests from it.
///
/// A crash does not begin a new try, so the requests of the lost turn are not repeated. A handler's error does, and so
/// does the replay of a dead letter, which gives the message a new offset.
public struct MessageTry: Hashable, Sendable, CustomStringConvertible {
    public var offset: MailboxOffset
    /// How often the handler has answered the message with an error.
    public var errors: UInt16

    public init(offset: MailboxOffset, errors: UInt16) {
        self.offset = offset
        self.errors = errors
    }

    /// The text that handlers get. Their keys depend on it, so it must never change.
    public var description: String { "\(self.offset.rawValue)-\(self.errors)" }
}
