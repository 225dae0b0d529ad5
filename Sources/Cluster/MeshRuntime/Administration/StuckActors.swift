internal import MeshAPI
internal import MeshCore
package import MeshMailboxes
internal import MeshPlacement

/// The actors of one definition that are stuck for the same kind of reason.
package struct StuckActors: Codable, Sendable {
    package enum Cause: String, Codable, Sendable { case undefined, blocked, longTurn, failing }

    /// Empty if there is none.
    package var definition: String
    package var cause: Cause
    /// What `blocked` actors wait for if they are in good order. It is no `Cause`, since 0.7.0 knows no further one.
    package var delay: ActorDelay.Cause?
    package var count: Int
    package var messages: Int
    /// One of them, and why it is stuck.
    package var path: String
    package var sentence: String

    package static func merged(_ groups: [StuckActors]) -> [StuckActors] {
        let keyed = groups.map { ("\($0.definition) \($0.cause) \($0.delay?.rawValue ?? "")", $0) }
        let sums = Dictionary(keyed) { first, second in
            var sum = first.path < second.path ? first : second
            (sum.count, sum.messages) = (first.count + second.count, first.messages + second.messages)
            return sum
        }
        return sums.sorted { $0.key < $1.key }.map(\.value)
    }
}

/// Why the messages of an actor do not advance.
struct Hindrance {
    var cause: StuckActors.Cause
    var sentence: String
    /// It has lasted long enough for a warning. A worker that restarts is no trouble, nor is one failed attempt.
    var isLasting = true
    var delay: ActorDelay.Cause?
}

extension PartitionNode {
    private static let turnAgeMax = Duration.seconds(60)
    private static let startMax = Duration.seconds(3)
    private static let lastingWait = Duration.seconds(10)
    private static let lastingFailures = 5

    func hindrance(of actor: LiveActor, at now: Instant) -> Hindrance? {
        func text(_ duration: Duration) -> String { Human.duration(seconds: Double(duration.components.seconds)) }
        guard actor.record?.isBusy == true else { return nil }
        guard let target = try? self.hosted.kinds.target(of: actor.path) else {
            return Hindrance(cause: .undefined, sentence: "no definition matches its path")
        }
        // The turns of system actors, such as runs, may take any time.
        if let turn = actor.activity?.turn, now - turn.since > Self.turnAgeMax, !actor.path.isReserved {
            return Hindrance(cause: .longTurn, sentence: "its turn has run for \(text(now - turn.since))")
        }
        let waited = actor.activity?.waitingSince.map { now - $0 }
        if let obstacle = actor.activity?.obstacle {
            return Hindrance(
                cause: .blocked, sentence: obstacle, isLasting: waited.map { $0 > Self.lastingWait } ?? true)
        }
        if let waited, waited > Self.startMax, actor.activity?.isPlacing == true {
            var awaited = "a host"
            if case .defined(_, let definition) = target, case .named = definition.handler { awaited = "a worker" }
            return Hindrance(
                cause: .blocked, sentence: "it has waited \(text(waited)) for \(awaited)",
                isLasting: waited > Self.lastingWait)
        }
        guard actor.failures > 0 && actor.delay?.cause != .worker else {
            guard let delay = actor.delay else { return nil }
            let waited = delay.since.map { now - $0 } ?? Self.lastingWait
            guard waited > Self.startMax else { return nil }
            return Hindrance(
                cause: .blocked, sentence: delay.sentence, isLasting: waited >= Self.lastingWait, delay: delay.cause)
        }
        return Hindrance(
            cause: .failing, sentence: "its next message has failed \(counted(actor.failures, "time"))",
            isLasting: actor.failures >= Self.lastingFailures)
    }
}

extension Runtime {
    /// Those of the partitions led here that an operator should be warned of.
    package var stuckActors: [StuckActors] {
        let node = self.partitions
        let now = node.configuration.clock().now
        let each = node.busyActors(for: ActorQuery(prefix: "")).compactMap { actor -> StuckActors? in
            guard let hindrance = node.hindrance(of: actor, at: now), hindrance.isLasting else { return nil }
            return StuckActors(
                definition: node.definition(of: actor.path) ?? "", cause: hindrance.cause, delay: hindrance.delay,
                count: 1,
                messages: Int(clamping: actor.record?.count ?? 0), path: actor.path.description,
                sentence: hindrance.sentence)
        }
        return StuckActors.merged(each).map { group in
            var group = group
            group.sentence = Secrets.redactor.redact(group.sentence)
            return group
        }
    }
}
