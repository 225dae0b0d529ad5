internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// A client's call or send, ready for the router.
struct MessageOrder: Sendable {
    var letter: Letter
    var delivery: MessageRequest.Delivery
    var want: Requests.Want
    var deadline: Instant
    /// The id that a method sees, if that is not the message's.
    var visibleID: MessageID?
    /// The client's idempotency key.
    var key: String?

    /// The router says more than that time is up, and a moment later.
    var waitLimit: Instant { self.deadline + .milliseconds(500) }

    /// Nil unless the answer is the success that the client waits for. The body is empty for a send.
    func reply(in answer: Answer) -> MessageReply? {
        switch (self.want, answer) {
        case (.acceptance, .accepted(let id)): MessageReply(id: id.description, body: [])
        case (.outcome, .outcome(let id, .reply(let body))):
            MessageReply(id: (self.visibleID ?? id).description, body: body)
        case (.outcome, .reply(let id, let body, let position)):
            MessageReply(
                id: (self.visibleID ?? id).description, body: body, position: position.text(for: self.letter.path))
        default: nil
        }
    }
}
