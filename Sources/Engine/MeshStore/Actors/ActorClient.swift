package import MeshAPI
package import MeshCore
internal import MeshRuns

/// Calls `CommandActor`s. Every command is idempotent, so a call whose outcome is unknown is simply repeated.
package struct ActorClient: Sendable {
    /// The first try is short, in case its answer was lost. Later ones are longer, in case the mesh is only slow.
    private static let callTimeouts = Duration.seconds(2)...Duration.seconds(10)

    /// A refusal that asks for so long a pause is no passing overload: the leader is low on disk or memory.
    private static let lastingRefusal = Duration.seconds(5)

    /// Set while an agent's function executes. Its run was accepted, so it waits out a lasting refusal, as a `persistent`
    /// client does. Any other caller gets that refusal at once.
    @TaskLocal package static var waitsForRoom = false

    package let mesh: any MeshClient
    /// For one command, with its repeats.
    package let timeout: Duration
    private var isPersistent = false
    private(set) var isForRemoval = false

    package init(mesh: any MeshClient, timeout: Duration = .seconds(30)) { (self.mesh, self.timeout) = (mesh, timeout) }

    /// For attempts and readers of a run that is under way, which outlast a lost quorum for a while.
    package var persistent: ActorClient {
        var client = ActorClient(mesh: self.mesh, timeout: .seconds(600))
        client.isPersistent = true
        return client
    }

    /// For the blobs that say what is left after a deletion. A node that is low on disk still takes them.
    package var forRemoval: ActorClient {
        var client = self
        client.isForRemoval = true
        return client
    }

    package func call<Answer: Decodable>(
        _ path: ActorPath, _ command: some Encodable, entries: [[UInt8]] = [], as type: Answer.Type = Answer.self
    ) async throws -> (answer: Answer, entries: [[UInt8]]) {
        try Lines.answer(type, in: try await self.send(Lines.join(command, entries), to: path))
    }

    /// Returns the reply as it is. After a failed try it calls `failed`, and `repeated` replaces the body.
    ///
    /// - Parameter isLarge: the body or the reply may be long on its way, and a repeat would only queue behind it.
    package func send(
        _ body: [UInt8], to path: ActorPath, as delivery: MeshAPI.Delivery = .durable, isLarge: Bool = false,
        repeated: (() -> [UInt8])? = nil, failed: ((_ isLasting: Bool) -> Void)? = nil
    ) async throws -> [UInt8] {
        let timeout = isLarge ? Self.callTimeouts.upperBound : Self.callTimeouts.lowerBound
        var message = OutgoingMessage(path: path, body: body, delivery: delivery, timeout: timeout)
        var backoff = PollBackoff(for: self.timeout)
        var accepted = MeshError.Accepted.no
        while true {
            do {
                return try await self.mesh.call(message).body
            } catch var error as MeshError
                where error.code == .overloaded && error.accepted == .no
                && error.retryAfter ?? .zero >= Self.lastingRefusal
            {
                failed?(true)
                error.accepted = accepted
                guard self.isPersistent || Self.waitsForRoom else { throw error }
                try await Task.sleep(for: .seconds(1))
                backoff = PollBackoff(for: self.timeout)
                if let repeated { message.body = repeated() }
            } catch let error as MeshError where [.unavailable, .overloaded, .deadlineExceeded].contains(error.code) {
                failed?(false)
                if error.accepted != .no { accepted = .unknown }
                guard try await backoff.wait() else {
                    var error = error
                    if error.accepted == .no { error.accepted = accepted }
                    if error.hint.isEmpty {
                        error.hint = "'meshnode status' shows whether nodes are down or overloaded"
                    }
                    throw error
                }
                message.timeout = message.timeout.map { min($0 * 2, Self.callTimeouts.upperBound) }
                if let repeated { message.body = repeated() }
            }
        }
    }

    /// The next entries of a log from `index`, wherever they are. `read` is the owner's command for them.
    package func page(of log: SegmentedLog, at owner: ActorPath, from index: Int, bytesMax: Int? = nil) async throws
        -> [[UInt8]]
    {
        let read = SegmentActor.Command.read(from: index, bytes: bytesMax)
        guard let segment = log.segment(holding: index) else {
            return try await self.call(owner, read, as: Ignored.self).entries
        }
        // The owner counts an entry before the segment has received it.
        var backoff = PollBackoff(for: self.timeout)
        repeat {
            let page = try await self.call(segment, read, as: Ignored.self).entries
            if !page.isEmpty { return page }
        } while try await backoff.wait()
        throw MeshError(
            .unavailable, "entry \(index) of \(owner) has not arrived at \(segment)",
            hint: "'meshnode partitions' shows whether a partition has no leader", retryAfter: .seconds(1))
    }
}

/// An answer of no interest.
package struct Ignored: Decodable {
    package init(from decoder: any Decoder) {}
}

/// Growing pauses between tries, up to a deadline.
package struct PollBackoff {
    private let deadline: ContinuousClock.Instant
    private var pause = Duration.milliseconds(2)

    package init(for duration: Duration) { self.deadline = .now + duration }

    /// Returns false, without waiting, once the deadline has passed.
    package mutating func wait() async throws -> Bool {
        guard ContinuousClock.now < self.deadline else { return false }
        try await Task.sleep(for: self.pause)
        self.pause = min(self.pause * 2, .milliseconds(500))
        return true
    }
}
