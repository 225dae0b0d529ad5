internal import MeshCore

/// A stream ping that this node has sent as a witness, and whom to tell of its answer.
struct WitnessPing: Sendable {
    var asker: Origin
    var askerSequence: UInt32
    var route: Membership.WitnessRoute
    var target: Int
}

/// The witnesses that one probe can ask only over new streams, likeliest first. Some may be behind NAT themselves.
struct WitnessDials: Sendable {
    var candidates: [Int] = []
    /// The first so many have been dialled.
    var count = 0
    var nextAt = Instant.distantFuture
}

// A member behind NAT can be reached only over the streams that it opened. The members at the other end of those streams
// are its witnesses: on request, each pings it there and reports the answer. A witness never reports from memory, so a
// member that is gone is suspected as early as any other.
extension Membership {
    enum WitnessRoute: Sendable { case datagram, stream }

    /// One probe asks at most so many members.
    static let witnessesMax = 64
    /// A probe dials so many witnesses at a time, until as many have accepted. A member has as many neighbours.
    static let witnessDialsMax = Neighbours.count

    // MARK: Asking

    /// Gives a member that may be behind NAT nearly as long to answer as any other.
    ///
    /// The member that reported its last answer is asked at once, so that most probes need not ask everyone. A target
    /// that has never answered has its witnesses asked after half of the timeout, unless no datagram reaches this node.
    mutating func askWitnessesEarly(_ place: Int, into effects: inout Effects) {
        let probe = self.probes[place]
        guard !self.hasStream(to: probe.target) else { return }
        if let id = self.details[probe.target]?.path.witness, let witness = self.table.find(id), self.mayAsk(witness) {
            self.ask(witness, about: probe, by: self.route(to: witness, for: probe), into: &effects)
        } else if self.table[probe.target].roundTrip == 0, self.lastDatagramAt != nil {
            self.probes[place].witnessesAt = probe.sentAt + (probe.deadline - probe.sentAt) / 2
        }
    }

    /// Asks every member that may hold a stream to the target. In a large mesh these are its likeliest neighbours.
    mutating func askWitnesses(_ place: Int, at now: Instant, into effects: inout Effects) {
        self.probes[place].witnessesAt = .distantFuture
        let probe = self.probes[place]
        guard self.configuration.reliesOnStreams, !probe.answeredByStream, !probe.answeredToWitness else { return }
        let target = self.table[probe.target].id
        let scored = self.order.members.map { Int($0) }.filter { $0 != probe.target && self.mayAsk($0) }
            .map { (index: $0, score: Neighbours.score(of: self.table[$0].id, for: target)) }
        // While the datagram may still be answered, only a few members are asked, and no stream is opened.
        let countMax = probe.askedOthers ? Self.witnessesMax : 2 * Neighbours.count
        var candidates: [Int] = []
        for (witness, _) in scored.sorted(by: { $0.score > $1.score }).prefix(countMax) {
            let route = self.route(to: witness, for: probe)
            let needsDial = route == .stream && !self.hasStream(to: witness)
            if needsDial { candidates.append(witness) }
            self.ask(witness, about: probe, by: needsDial ? .datagram : route, into: &effects)
        }
        guard probe.askedOthers else { return }
        self.probes[place].dials = WitnessDials(candidates: candidates)
        self.dialWitnesses(place, at: now, into: &effects)
    }

    mutating func dialWitnesses(_ place: Int, at now: Instant, into effects: inout Effects) {
        self.probes[place].dials.nextAt = .distantFuture
        let probe = self.probes[place]
        let accepted = probe.dials.candidates.prefix(probe.dials.count).count { self.hasStream(to: $0) }
        let next = probe.dials.candidates.dropFirst(probe.dials.count).prefix(Self.witnessDialsMax)
        guard !probe.answeredByStream, !probe.answeredToWitness, accepted < Self.witnessDialsMax, !next.isEmpty
        else { return }
        for witness in next where self.mayAsk(witness) { self.ask(witness, about: probe, by: .stream, into: &effects) }
        self.probes[place].dials.count += next.count
        self.probes[place].dials.nextAt = now + self.scaled(self.configuration.probeTimeout) / 8
    }

    func mayAsk(_ witness: Int) -> Bool {
        self.table[witness].isLive && !self.table[witness].flags.contains(.outOfReach)
    }

    private func route(to witness: Int, for probe: Probe) -> WitnessRoute {
        // A node that has received no datagram since before its previous probe may have no UDP at all.
        let hearsDatagrams = self.lastDatagramAt.map { probe.sentAt - $0 <= self.configuration.probeInterval } ?? false
        let isStreamOnly = self.table[witness].flags.contains(.streamOnly)
        return hearsDatagrams && !isStreamOnly && !self.hasStream(to: witness) ? .datagram : .stream
    }

    private mutating func ask(_ witness: Int, about probe: Probe, by route: WitnessRoute, into effects: inout Effects) {
        let record = self.table[witness]
        let receiver = Origin(id: record.id, index: witness, epoch: record.epochHeard, endpoint: record.endpoint)
        let target = self.table[probe.target].id
        self.send(to: receiver, by: route, into: &effects) { writer in
            writer.write(.witnessRequest, sequence: probe.sequence)
            writer.write(target)
        }
    }

    mutating func witnessReported(_ sequence: UInt32, by origin: Origin, at now: Instant) {
        guard let place = self.probes.firstIndex(where: { $0.sequence == sequence }),
            !self.probes[place].answeredToWitness
        else { return }
        self.probes[place].answeredToWitness = true
        let probe = self.probes[place]
        self.details[probe.target, default: MemberDetails()].path.witness = origin.id
        self.showsLife(probe.target, epoch: probe.epoch, at: now)
    }

    // MARK: Answering

    /// Without an open stream to the target this node has nothing to report, and stays silent.
    mutating func answerWitnessRequest(
        _ reader: inout WireReader, from origin: Origin, by route: WitnessRoute, at now: Instant,
        into effects: inout Effects
    ) throws(WireError) {
        let askerSequence: UInt32 = try reader.read()
        let id = try reader.nodeID()
        guard self.phase == .active, let target = self.table.find(id), self.table[target].isLive,
            self.hasStream(to: target), self.witnessPings.count < Self.relaysMax
        else { return }
        let sequence = self.nextSequence()
        self.witnessPings[sequence] = WitnessPing(
            asker: origin, askerSequence: askerSequence, route: route, target: target)
        self.deadlines.add(.witnessPing(sequence), due: now + self.configuration.probeInterval * 2)
        self.streamPing(target, sequence: sequence, into: &effects)
    }

    /// Reports a pong to the member that asked for the ping, if one did.
    mutating func reportAsWitness(_ sequence: UInt32, answeredBy index: Int, into effects: inout Effects) {
        guard let ping = self.witnessPings[sequence], ping.target == index else { return }
        self.witnessPings[sequence] = nil
        self.send(to: ping.asker, by: ping.route, into: &effects) {
            $0.write(.witnessReport, sequence: ping.askerSequence)
        }
    }

    private mutating func send(
        to receiver: Origin, by route: WitnessRoute, into effects: inout Effects, _ write: (inout WireWriter) -> Void
    ) {
        let start = effects.bytes.count
        switch route {
        case .datagram:
            var writer = self.open(&effects, to: receiver.index, epoch: receiver.epoch)
            write(&writer)
            self.close(&writer, from: start, to: receiver.endpoint, into: &effects)
        case .stream:
            var writer = self.openFrame(&effects)
            write(&writer)
            self.closeFrame(&writer, from: start, to: receiver.id, at: receiver.endpoint, into: &effects)
        }
    }

    // MARK: Members out of reach

    func hasStream(to index: Int) -> Bool { self.streams.boot(of: self.table[index].id) != nil }

    /// A member out of reach is still probed. It is not chosen as a neighbour, helper or gossip target, because
    /// workstations that chose each other would hold no stream and lose their news.
    mutating func setOutOfReach(_ isOutOfReach: Bool, _ index: Int) {
        guard self.table[index].flags.contains(.outOfReach) != isOutOfReach else { return }
        self.table[index].flags.formSymmetricDifference(.outOfReach)
        self.neighbours.reconsider()
    }
}
