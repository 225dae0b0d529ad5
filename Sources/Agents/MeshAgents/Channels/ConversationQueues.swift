internal import MeshAPI
internal import Synchronization

/// The envelopes of a Slack connection that are not taken yet. Each conversation has a queue of its own, so its
/// messages keep their order, and it delays no other.
final class ConversationQueues: Sendable {
    private struct State {
        /// A conversation has an entry for as long as a task takes its envelopes.
        var queues: [String: [[UInt8]]] = [:]
        var bytes = 0
    }

    private static let conversationsMax = 256
    private static let bytesMax = 8 << 20

    private let state = Mutex(State())
    private let hasRoom = Signal(period: .seconds(30))

    /// Waits for room. If it returns true, the caller starts a task that calls `next` until that returns nil.
    func add(_ envelope: [UInt8], to conversation: String) async throws -> Bool {
        while true {
            let version = self.hasRoom.version
            let isNew = self.state.withLock { state -> Bool? in
                let isNew = state.queues[conversation] == nil
                guard state.bytes < Self.bytesMax, !isNew || state.queues.count < Self.conversationsMax else {
                    return nil
                }
                state.queues[conversation, default: []].append(envelope)
                state.bytes += envelope.count
                return isNew
            }
            if let isNew { return isNew }
            try await self.hasRoom.wait(after: version)
        }
    }

    func next(of conversation: String) -> [UInt8]? {
        defer { self.hasRoom.fire() }
        return self.state.withLock { state in
            guard let envelope = state.queues[conversation]?.first else {
                state.queues[conversation] = nil
                return nil
            }
            state.queues[conversation]?.removeFirst()
            state.bytes -= envelope.count
            return envelope
        }
    }
}
