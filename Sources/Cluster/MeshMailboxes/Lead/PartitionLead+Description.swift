internal import MeshCore

extension PartitionLead: CustomStringConvertible {
    /// A summary for debugging: the state of each part, and of each slot.
    public var description: String {
        guard self.isLeading else { return "leads nobody" }
        var text = "\(self.handover), term \(self.term), \(self.entries)"
        text += ", \(self.capacity), \(self.questions.readCount) reads"
        text += ", \(self.intake), \(self.callers.count) callers, \(self.tailBytes) bytes in tails"
        text += ", ready \(self.ring.count), \(self.rounds)"
        for path in self.slots.paths { text += "; \(path): \(self.slots[path].map { "\($0)" } ?? "")" }
        text += self.outbox.description
        return text
    }

    /// It holds no actor and no caller, and its counts are back at zero. The simulator demands this after a quiet time.
    public var isAtRest: Bool {
        self.slots.paths.isEmpty && self.activations.isEmpty && self.callers.count == 0 && self.tailBytes == 0
            && self.intake.isEmpty && self.capacity.isUnused
    }
}

extension LeadSlot: CustomStringConvertible {
    var description: String {
        var text =
            switch self.phase {
            case .dormant: "dormant"
            case .placing(let id, _): "placing \(id)"
            case .loading(let number, let id, let host): "loading (\(number)) \(id) for \(host.node.short)"
            case .granting(let activation): "granting \(activation)"
            case .live(let activation): "live \(activation)"
            }
        text += ", \(self.tail), \(self.arrivals.count) arrivals, \(self.reads.count) reads"
        text += ", \(self.unapplied) unapplied"
        if !self.running.isEmpty { text += ", \(self.running.count) running" }
        if !self.waitingReads.isEmpty { text += ", \(self.waitingReads.count) reads waiting" }
        if self.enqueuing > 0 { text += ", \(self.enqueuing) enqueuing" }
        if let pausedUntil { text += ", paused until \(pausedUntil)" }
        if let obstacle { text += ", obstacle: \(obstacle)" }
        return text
    }
}

extension Activation: CustomStringConvertible {
    var description: String {
        "on \(self.host.node.short), \(self.standing), \(self.orders) orders, \(self.turns) turns"
    }
}

extension MailboxTail: CustomStringConvertible {
    var description: String {
        let reading = self.reading.map { ", reading (\($0.id)) from \($0.first)" } ?? ""
        return "\(self.count) bodies, taken \(self.taken.sorted())\(reading)"
    }
}

extension OutboxFlow: CustomStringConvertible {
    var description: String {
        var text = "delivered \(self.delivered), \(self.letters.count) letters"
        if let reading { text += ", reading (\(reading))" }
        if let inFlight { text += ", in flight through \(inFlight.through) until \(inFlight.until)" }
        if let pausedUntil { text += ", paused until \(pausedUntil)" }
        if self.isAcknowledging { text += ", acknowledging" }
        if let asksAt { text += ", asks at \(asksAt) for \(self.full.keys.sorted())" }
        return text
    }
}
