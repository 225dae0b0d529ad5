public import MeshCore
public import MeshMembership
internal import NIOCore

/// What was found out about the way to one member and back.
public struct PathReport: Sendable {
    public struct Dial: Sendable {
        public var outcome: DialOutcome
        /// The address that was dialled.
        public var endpoint: Endpoint
        /// The dialled node's end of the stream between the two, as the dialling node sees it. Nil if that is not known.
        public var source: Endpoint?

        public init(outcome: DialOutcome, endpoint: Endpoint, source: Endpoint? = nil) {
            self.outcome = outcome
            self.endpoint = endpoint
            self.source = source
        }
    }

    /// Over the stream, the best of several; nil: the member did not answer, and only `outwardDial` is known.
    public var roundTrip: Duration?
    /// Its wall clock less this node's; wrong by at most half the round trip.
    public var clockAhead: Duration?
    /// Which of this node's probes reached it; nil if it did not say, or none could be sent.
    public var arrivedThere: DatagramSizes?
    public var arrivedHere: DatagramSizes = []
    /// Whether it could open a connection to this node; nil if it did not say.
    public var dial: Dial?
    /// Whether this node could open a connection to it.
    public var outwardDial: Dial?

    public init() {}
}

/// What is at the moment, for metrics.
public struct NetworkReading: Sendable {
    public var probes = ProbeTally()
    public var rumors = 0
    public var streams = 0
    public var streamWaitingBytes = 0
}

extension MeshNetwork {
    public func reading() async -> NetworkReading {
        var reading = NetworkReading()
        if let (probes, rumors) = await self.askGossip({ ($0.membership.probeTally, $0.membership.rumorCount) }) {
            reading.probes = probes
            reading.rumors = rumors
        }
        reading.streams = await self.askStreams { $0.openCount } ?? 0
        reading.streamWaitingBytes = self.outboxes.waitingBytes
        return reading
    }

    private static let clockSamples = 4
    private static let answerTimeout = TimeAmount.seconds(3)
    private static let dialTimeout = IdentityCheck.connectTimeout + IdentityCheck.answerTimeout

    /// Asks a member for the time, sends datagrams of both sizes each way, and lets each connect to the other.
    public func examine(_ node: NodeID) async -> PathReport {
        guard let endpoint = self.directory.endpoint(of: node) else { return PathReport() }
        async let outward = try? self.dial(node, at: endpoint).get()
        var report = await self.question(node, at: endpoint)
        report.outwardDial = await outward
        return report
    }

    private func question(_ node: NodeID, at endpoint: Endpoint) async -> PathReport {
        var report = PathReport()
        for _ in 0..<Self.clockSamples {
            guard let answer = await self.ask(.whatTime, of: node), case .time(let time) = answer.frame else { break }
            guard answer.roundTrip < report.roundTrip ?? .seconds(3600) else { continue }
            report.roundTrip = answer.roundTrip
            // By the middle of the round trip: which way took longer nobody can tell.
            let ahead = Int64(clamping: time) - Int64(clamping: answer.wallClock)
            report.clockAhead = .nanoseconds(ahead) + answer.roundTrip / 2
        }
        guard report.roundTrip != nil, let path = await self.askStreams({ $0.path(to: node) }) ?? nil else {
            return report
        }
        async let dialled = self.askToDial(self.address, over: path)
        let number = randomUInt64()
        // Without a round of its own nothing is sent, and what did not arrive would tell nothing.
        if await self.askGossip({ $0.diagnosis.beginRound(number, with: endpoint) }) == true {
            let answer = await self.ask(.probe(number: number), of: node, within: Self.answerTimeout + Diagnosis.lateBy)
            if case .probed(let sizes) = answer?.frame { report.arrivedThere = sizes }
            report.arrivedHere = await self.askGossip { $0.diagnosis.seen(in: number) } ?? []
            if report.arrivedHere != .all {
                try? await Task.sleep(for: .nanoseconds(Diagnosis.lateBy.nanoseconds))
                report.arrivedHere = await self.askGossip { $0.diagnosis.seen(in: number) } ?? []
            }
        }
        report.dial = await dialled
        return report
    }

    /// Asks a member to connect to this node at an address.
    func askToDial(_ address: Endpoint, over path: StreamPath) async -> PathReport.Dial? {
        let answer = await self.ask(.dialAt(address), of: path.peer, within: Self.answerTimeout + Self.dialTimeout)
        guard case .dialledAt(let outcome, let source) = answer?.frame else { return nil }
        return PathReport.Dial(outcome: outcome, endpoint: address, source: source)
    }

    /// A member's system clock, in milliseconds since 1970.
    public func systemTime(of node: NodeID) async -> UInt64? {
        guard case .time(let time) = await self.ask(.whatTime, of: node, within: .milliseconds(500))?.frame else {
            return nil
        }
        return time / 1_000_000
    }

    /// The members that this node keeps streams to, and whether those are open.
    public func neighbours() async -> [(node: NodeID, isOpen: Bool)] {
        await self.askStreams { $0.neighbours } ?? []
    }

    private func ask(
        _ question: DiagnosisFrame, of node: NodeID, within timeout: TimeAmount = MeshNetwork.answerTimeout
    ) async -> Diagnosis.Answer? {
        await withCheckedContinuation { continuation in
            let isRunning = self.onGossip { gossip in
                gossip.diagnosis.ask(question, of: node, within: timeout) { continuation.resume(returning: $0) }
            }
            if !isRunning { continuation.resume(returning: nil) }
        }
    }

    func makeDiagnosis(on loop: any EventLoop) -> Diagnosis {
        Diagnosis(
            loop: loop,
            outlet: Diagnosis.Outlet(
                frame: { node, frame in _ = self.send([frame], to: node) },
                dial: { node, endpoint, done in
                    self.dial(node, at: endpoint).whenSuccess { dial in self.onGossip { _ in done(dial) } }
                },
                endpoint: { self.directory.reachable($0) }))
    }

    /// Connects to see whether the node answers there, and hangs up.
    private func dial(_ node: NodeID, at endpoint: Endpoint) -> EventLoopFuture<PathReport.Dial> {
        let finding = self.makePromise(of: IdentityCheck.Finding.self)
        let source = self.makePromise(of: Endpoint?.self)
        let isRunning = self.onStreams { streams in
            source.succeed(streams.path(to: node)?.remote)
            // On the promise's loop, which outlives the network, so that the dial always ends.
            IdentityCheck.dial(endpoint, with: InitiatorHandshake(streams.context), finding: finding)
        }
        if !isRunning {
            source.succeed(nil)
            finding.succeed(.failure(.unreachable))
        }
        return finding.futureResult.and(source.futureResult).map {
            PathReport.Dial(outcome: $0.outcome(expecting: node), endpoint: endpoint, source: $1)
        }
    }
}
