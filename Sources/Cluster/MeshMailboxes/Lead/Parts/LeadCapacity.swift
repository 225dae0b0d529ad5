internal import MeshCore

/// Limits the activations and the running turns of a partition, and queues the actors that wait for room.
struct LeadCapacity: Sendable {
    private let activationsMax: Int
    private let inlineTurnsMax: Int
    private let hostedTurnsMax: Int
    private let wakesPerStep: Int
    private var activations = 0
    private var inlineTurns = 0
    private var hostedTurns = 0
    /// Each actor is in a queue once, however many messages it gets meanwhile.
    private var awaitingActivation = ReadyRing(weights: [1])
    private var awaitingTurn = ReadyRing(weights: [1])

    init(limits: LeadLimits) {
        self.activationsMax = limits.activationsMax
        self.inlineTurnsMax = limits.inlineTurnsMax
        self.hostedTurnsMax = limits.hostedTurnsMax
        self.wakesPerStep = limits.actorsPerStep
    }

    var isUnused: Bool { self.activations == 0 && self.inlineTurns == 0 && self.hostedTurns == 0 }
    var allowsInlineTurn: Bool { self.inlineTurns < self.inlineTurnsMax }
    /// An actor waits for another's activation to end.
    var isContended: Bool { !self.awaitingActivation.isEmpty }
    /// `wakeWaiting` would wake an actor.
    var canWake: Bool {
        self.isContended && self.activations < self.activationsMax
            || !self.awaitingTurn.isEmpty && self.hostedTurns < self.hostedTurnsMax
    }

    /// Counts a new activation, or queues the actor and returns false.
    mutating func beginActivation(of path: ActorPath) -> Bool {
        guard self.activations < self.activationsMax else {
            self.awaitingActivation.add(path, class: 0)
            return false
        }
        self.activations += 1
        return true
    }

    mutating func endActivation(waking ring: inout ReadyRing) {
        precondition(self.activations > 0, "more activations have ended than begun: \(self)")
        self.activations -= 1
        self.wakeWaiting(into: &ring)
    }

    /// Returns whether a hosted turn may begin, and queues the actor if not.
    mutating func admitsHostedTurn(of path: ActorPath) -> Bool {
        if self.hostedTurns < self.hostedTurnsMax { return true }
        self.awaitingTurn.add(path, class: 0)
        return false
    }

    mutating func beginTurn(isInline: Bool) { if isInline { self.inlineTurns += 1 } else { self.hostedTurns += 1 } }

    mutating func endTurn(isInline: Bool, waking ring: inout ReadyRing) {
        precondition((isInline ? self.inlineTurns : self.hostedTurns) > 0, "more turns have ended than begun: \(self)")
        guard !isInline else {
            self.inlineTurns -= 1
            return
        }
        self.hostedTurns -= 1
        self.wakeWaiting(into: &ring)
    }

    /// Wakes as many actors as there is room for. The lead also calls it in every step, because an actor that was woken
    /// may not have used its room.
    mutating func wakeWaiting(into ring: inout ReadyRing) {
        var room = min(self.activationsMax - self.activations, self.wakesPerStep)
        while room > 0, let path = self.awaitingActivation.next() {
            room -= 1
            ring.add(path, class: 1)
        }
        room = min(self.hostedTurnsMax - self.hostedTurns, self.wakesPerStep)
        while room > 0, let path = self.awaitingTurn.next() {
            room -= 1
            ring.add(path, class: 1)
        }
    }
}

extension LeadCapacity: CustomStringConvertible {
    var description: String {
        "\(self.inlineTurns) turns inline, \(self.hostedTurns) hosted, \(self.activations) activations, "
            + "without place \(self.awaitingActivation.count), without host \(self.awaitingTurn.count)"
    }
}
