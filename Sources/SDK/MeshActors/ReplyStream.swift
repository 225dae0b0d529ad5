/// The events that an actor emits for one message, followed by its reply. It has one reader.
public struct ReplyStream<Behavior: ActorBehavior>: AsyncSequence, Sendable {
    /// An event or the reply.
    public enum Element: Sendable {
        /// A value that the actor passed to ``ActorContext/emit(_:)``.
        case event(Behavior.Event)
        /// The reply. It is the last element.
        case reply(Behavior.Reply)
    }

    /// Reads the stream.
    public struct AsyncIterator: AsyncIteratorProtocol, Sendable {
        let reader: EventReader

        /// Returns the next element, or nil after the reply.
        @concurrent public mutating func next() async throws -> Element? {
            let path = self.reader.buffer.path
            return switch try await self.reader.buffer.next() {
            case .event(let event): .event(try cast(event, at: path))
            case .reply(let reply): .reply(try cast(reply, at: path))
            case nil: nil
            }
        }
    }

    let reader: EventReader

    /// Returns the iterator.
    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(reader: self.reader) }
}

extension ReplyStream.Element: Equatable where Behavior.Event: Equatable, Behavior.Reply: Equatable {}

/// Closes a buffer when its stream and iterator are gone, so that the actor does not wait for a reader that has left.
final class EventReader: Sendable {
    let buffer: EventBuffer

    init(_ buffer: EventBuffer) { self.buffer = buffer }
    deinit { self.buffer.close() }
}
