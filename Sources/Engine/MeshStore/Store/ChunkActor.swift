package import MeshAPI
package import MeshCore
package import MeshMailboxes
internal import MeshRuns

/// Holds one chunk of a blob. The first chunk also has the timer that removes them all.
///
/// A message is a verb, the number of chunks in two bytes, and for `put` the data. It is not JSON, so that the data is
/// neither encoded nor scanned.
package struct ChunkActor: InlineActor {
    enum Verb: UInt8 {
        case put = 1
        case read = 2
        case claim = 3
        case release = 4
        case remove = 5
        /// A `put` that is never refused.
        case putForRemoval = 6

        func message(count: Int = 0) -> [UInt8] {
            [self.rawValue, UInt8(truncatingIfNeeded: count >> 8), UInt8(truncatingIfNeeded: count)]
        }
    }

    static let key = "data"

    let unclaimedLife: Duration
    /// From the release to the removal. Readers can finish meanwhile, and a claim that an outage held up can arrive.
    let grace: Duration

    package init(unclaimedLife: Duration = .seconds(3_600), grace: Duration = .seconds(120)) {
        self.unclaimedLife = unclaimedLife
        self.grace = grace
    }

    package var kind: HandlerKind {
        HandlerKind(name: SystemPath.blob.rawValue, execution: .inline(self), idleTimeout: .milliseconds(200))
    }

    package func onlyReads(_ body: [UInt8]) -> Bool { body.first == Verb.read.rawValue }
    package func demand(of body: [UInt8]) -> MessageDemand { body.first == Verb.put.rawValue ? .newWork : .nothing }

    package func turn(
        _ envelope: Envelope, path: ActorPath, at wall: UInt64, state: inout ActorState
    ) throws(MeshError) -> TurnAnswer {
        let body = envelope.message.body
        guard body.count >= 3, let verb = Verb(rawValue: body[0]), path.segments.count == 4 else {
            throw MeshError(.invalidArgument, "\(path) does not understand this message", accepted: .yes)
        }
        let count = Int(body[1]) << 8 | Int(body[2])
        func schedule(_ verb: Verb, after delay: Duration) -> TurnAnswer {
            let rhythm = TurnAnswer.Timer.Rhythm.once(.after(delay.wholeMilliseconds))
            return TurnAnswer([], timers: [TurnAnswer.Timer("expiry", rhythm, verb.message(count: count))])
        }
        switch verb {
        case .read: return TurnAnswer(state[Self.key] ?? [])
        case .put, .putForRemoval:
            guard state.isEmpty else { return TurnAnswer([]) }
            state[Self.key] = Array(body.dropFirst(3))
            return path.segments[3] == "0" ? schedule(.release, after: self.unclaimedLife) : TurnAnswer([])
        case .claim: return TurnAnswer([], timers: [TurnAnswer.Timer("expiry", .never)])
        // After a jump of the time, the blob's owner may still be on its way to claim it.
        case .release where envelope.kind == .timer && MeshTime.deletionHold > 0:
            return schedule(.release, after: .milliseconds(MeshTime.deletionHold))
        case .release: return schedule(.remove, after: self.grace)
        case .remove:
            state[Self.key] = nil
            let others = (0..<count).dropFirst().map { SystemPath.blob(String(path.segments[2]), String($0)) }
            return TurnAnswer([], sendings: others.map { TurnAnswer.Sending(to: $0, Verb.remove.message()) })
        }
    }
}
