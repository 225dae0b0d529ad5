/// What one channel has done with an event or a message.
enum ChannelOutcome {
    /// The runs that it has started or answered, and what the sender should know about them.
    case taken([String], warnings: [String] = [])
    /// The event has come before, and its run has failed.
    case failed(String)
    /// It is not for this channel, so the next one is asked. The text says why.
    case declined(String)
    /// It is for this channel, and starts no run. The text says why.
    case dropped(String)
}
