internal import MeshCore
internal import MeshRaft

// The reports of hosts, and the loss of a host.
extension PartitionLead {
    mutating func disowned(_ id: ActivationID, into effects: inout Effects) {
        guard let path = self.activations[id] else { return }
        self.slots[path]?.endReason = "its host did not have it any more"
        // The turns that it has reported still commit.
        if self.slots[path]?.running.isEmpty == true {
            self.endAfterTurns(of: path, into: &effects)
        } else {
            self.end(path, into: &effects)
        }
    }

    /// Every activation of that boot, or of one before it, is over. Their messages are granted anew, under higher tokens.
    mutating func hostGone(_ host: Host, in context: LeadContext, into effects: inout Effects) {
        func isThere(_ place: Host) -> Bool { place.node == host.node && place.boot <= host.boot }
        let gone = self.slots.paths { slot in
            if case .loading(_, _, let place) = slot.phase { return isThere(place) }
            return slot.activation.map { isThere($0.host) } ?? false
        }
        for path in gone {
            self.slots[path]?.endReason = "its host was lost"
            if self.slots[path]?.activation == nil {
                self.stop(path, because: "its host was lost", at: context.now)
            } else {
                self.end(path, into: &effects)
            }
        }
    }

    mutating func lookAfterHosts(at now: Instant, into effects: inout Effects) {
        while let alarm = self.hosts.nextAlarm(at: now) {
            switch alarm {
            case .ask(let id):
                guard let path = self.activations[id], let slot = self.slots[path], let host = slot.activation?.host,
                    let awaited = slot.running.awaited
                else { continue }
                effects.put(.check(id, path, order: awaited.number, on: host))
            case .silent(let id):
                guard let path = self.activations[id] else { continue }
                self.slots[path]?.endReason = "its host said nothing of its turn for too long"
                self.end(path, into: &effects)
            }
        }
    }

    /// The order did not arrive: once more. It is the same order, so it does no harm if it did.
    mutating func missing(_ id: ActivationID, order: UInt64, into effects: inout Effects) {
        guard let path = self.activations[id], let slot = self.slots[path], let activation = slot.activation,
            let running = slot.running.awaited, running.number == order
        else { return }
        // The host may have gone on to later turns, and keeps only its last report.
        guard order == activation.orders else { return self.discardRunning(of: path, into: &effects) }
        effects.put(.run(self.order(running, at: path, activation), on: activation.host))
    }
}

extension LeadSlot {
    /// A new activation, on this host. `holder` is the previous host according to the log.
    func note(_ host: NodeID, after holder: NodeID?, at wall: UInt64) {
        let before = self.lastHost ?? holder
        if let before, before != host {
            if self.moves.count == HostMove.keptMax { self.moves.removeFirst() }
            self.moves.append(HostMove(at: wall, from: before, to: host, reason: self.endReason))
        }
        self.lastHost = host
        self.endReason = ""
    }
}
