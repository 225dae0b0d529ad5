internal import Logging
public import MeshCore
internal import MeshMembership
internal import NIOCore
internal import Synchronization

extension MeshNetwork {
    /// Of the failed attempts to join, the first few are logged, and then one in so many.
    private static let attemptsPerWarning = 30
    /// From an open stream to being known to each other.
    private static let welcomeTimeout = Duration.seconds(5)

    /// Tries the seeds, every address of each, until one has told who is in the mesh or a member came by itself; tries
    /// again every second, for as long as it takes. Throws when a seed answers that it wants nothing of this node,
    /// which no retry fixes, and when the task is cancelled.
    public func join(seeds: [HostAndPort]) async throws {
        for attempt in 0... {
            try Task.checkCancellation()
            let (refusal, failures) = try await self.tryOnce(seeds)
            guard let failures else { return }
            if let refusal { throw refusal }
            // Jitter, so that nodes started together do not knock together.
            let pause = self.configuration.membership.joinPause(after: attempt) * Double.random(in: 0.75...1.25)
            self.logger.log(
                level: attempt < 3 || attempt.isMultiple(of: Self.attemptsPerWarning) ? .warning : .debug,
                "no seed answered, trying again",
                metadata: [
                    "seeds": "\(failures.joined(separator: "; "))",
                    "next_try_s": "\((pause / .milliseconds(100)).rounded() / 10)",
                ])
            if try await self.isJoined(within: pause) { return }
        }
    }

    /// Why each seed has missed its last dial, in a text that names the seed. This node itself is left out.
    public var seedFailures: [HostAndPort: String] { self.state.withLock { $0.seedFailures } }

    /// Why the last dial of a member has failed, unless a stream has opened since.
    public func dialFailure(of node: NodeID) -> String? { self.directory.dialFailure(of: node)?.text }

    /// Tries all seeds once, at the same time. `stayAcquainted` reports those that refuse.
    public func greet(_ seeds: [HostAndPort]) async {
        await withDiscardingTaskGroup { group in
            for seed in seeds { group.addTask { _ = try? await self.knock(at: seed) } }
        }
    }

    /// The members with an open stream, in random order. Asking them costs no handshake.
    public func connectedMembers() async -> [NodeID] {
        let connected = await self.askStreams { Set($0.open.keys) } ?? []
        return self.placeable.filter(connected.contains).shuffled()
    }

    /// Somebody else may knock here first: of nodes that all wait for each other, one has to be let in.
    private func isJoined(within pause: Duration) async throws -> Bool {
        let deadline = Instant.now() + pause
        while Instant.now() < deadline {
            if await self.isJoined() { return true }
            try await Task.sleep(for: .milliseconds(50))
        }
        return false
    }

    /// `failures` is nil when this node is in.
    private func tryOnce(_ seeds: [HostAndPort]) async throws -> (
        refusal: TransportError?, failures: [String]?
    ) {
        var failures: [String] = []
        var refusal: TransportError?
        for seed in seeds {
            switch try await self.knock(at: seed) {
            case .met: return (nil, nil)
            case .missed(let reasons, let isFinal):
                failures += reasons
                refusal = refusal ?? isFinal
            }
        }
        return (refusal, failures)
    }

    /// Asks for the seeds that are not among the reachable members, again and again, as long as the node runs.
    ///
    /// Members tell each other of members, but of two groups that never met neither can tell of the other: nodes that
    /// were started together and let each other in two by two, or halves that were apart for longer than the dead are
    /// remembered. Nodes with the same seeds end in one mesh. A seed that refuses this node is not asked again
    /// until a member has had its address, which ends the refusal. `onRefusals` gets the refusals whenever they change.
    public func stayAcquainted(with seeds: [HostAndPort], onRefusals: ([TransportError]) -> Void) async throws {
        var found: [HostAndPort: NodeID] = [:]
        var refusals: [HostAndPort: TransportError] = [:]
        var pause = self.configuration.membership.probeInterval
        while !seeds.isEmpty {
            try await Task.sleep(for: pause * Double.random(in: 0.75...1.25))
            pause = min(pause * 2, self.configuration.membership.pushPullInterval)
            for seed in seeds where found[seed].flatMap(self.directory.reachable) == nil {
                if try await self.isMember(at: seed) {
                    if refusals.removeValue(forKey: seed) != nil { onRefusals(seeds.compactMap { refusals[$0] }) }
                    continue
                }
                guard refusals[seed] == nil else { continue }
                switch try await self.knock(at: seed) {
                case .met(let id):
                    found[seed] = id
                    self.logger.info("connected to a seed", metadata: ["seed": "\(seed)", "id": "\(id.short)"])
                case .missed(_, let refusal?):
                    refusals[seed] = refusal
                    onRefusals(seeds.compactMap { refusals[$0] })
                case .missed(let reasons, nil):
                    self.logger.debug("a seed is unreachable", metadata: ["why": "\(reasons.joined(separator: "; "))"])
                }
            }
        }
    }

    private func isMember(at seed: HostAndPort) async throws -> Bool {
        let endpoints = try? await Resolver.resolve(seed)
        try Task.checkCancellation()
        return endpoints?.contains(where: self.directory.isReachable) ?? false
    }

    private enum Knock {
        case met(NodeID)
        /// What each address said; `refusal` if one of them wants nothing of this node, which no retry fixes.
        case missed([String], refusal: TransportError?)
    }

    private func knock(at seed: HostAndPort) async throws -> Knock {
        let endpoints: [Endpoint]
        do { endpoints = try await Resolver.resolve(seed) } catch {
            self.state.withLock { $0.seedFailures[seed] = error.description }
            return .missed([error.description], refusal: nil)
        }
        var failures: [String] = []
        var isSelf = false
        var refusal: TransportError?
        for endpoint in endpoints {
            self.warnIfLoopback(towardsSeed: endpoint)
            do {
                let id = try await self.enter(through: endpoint)
                self.state.withLock { $0.seedFailures[seed] = nil }
                return .met(id)
            } catch let failure as DialFailure {
                if case .refused(.isSelf) = failure { isSelf = true }
                failures.append("\(seed)\(endpoints.count > 1 ? " at \(endpoint.address)" : ""): \(failure.text)")
                if case .refused(.unknownKey) = failure, self.noteStranger(at: endpoint) { continue }
                if case .refused(let reason) = failure, reason.isFinal {
                    // A node that has peers has the current keys, so it is the seed that does not belong.
                    let isForeign = reason == .unknownKey && self.placeable.count > 1
                    let text =
                        isForeign
                        ? "is in a second mesh, probably since it was started with an empty data directory and without --join"
                        : failure.text
                    refusal = refusal ?? TransportError(.refusedBySeed, "seed \(seed) \(text)")
                }
            }
        }
        self.state.withLock { $0.seedFailures[seed] = isSelf ? nil : failures.joined(separator: "; ") }
        return .missed(failures, refusal: refusal)
    }

    /// Records that a node of another mesh answers in the place of a member. Such a seed is asked again, because it will
    /// probably rejoin. Returns false if no member was ever seen there.
    private func noteStranger(at endpoint: Endpoint) -> Bool {
        let members = self.directory.members(at: endpoint)
        self.lockedOut.withLock { out in
            for id in members where out.count < Self.lockedOutMax { out[id] = .unknownKey }
        }
        return !members.isEmpty
    }

    /// A node of this mesh answers at the endpoint, so the one that knew none of its keys is gone from there.
    func forgetStranger(at endpoint: Endpoint) {
        guard self.lockedOut.withLock({ !$0.isEmpty }) else { return }
        let members = self.directory.members(at: endpoint)
        self.lockedOut.withLock { out in
            for id in members where out[id] == .unknownKey { out[id] = nil }
        }
    }

    /// Whether another process with this node's identity answers at the endpoint within a second.
    public func findsOriginal(at endpoint: Endpoint) async -> Bool {
        let promise = self.makePromise(of: Bool.self)
        promise.futureResult.eventLoop.scheduleTask(in: .seconds(1)) { promise.succeed(false) }
        self.onStreams { streams in
            streams.connect(to: endpoint) { result in
                if case .failure(.refused(.cloned)) = result { promise.succeed(true) } else { promise.succeed(false) }
            }
        }
        return (try? await promise.futureResult.get()) ?? false
    }

    /// Who answered there, once each knows the other.
    private func enter(through endpoint: Endpoint) async throws -> NodeID {
        let promise = self.makePromise(of: NodeID.self)
        let isRunning = self.onStreams { streams in
            streams.connect(to: endpoint) { promise.completeWith($0.mapError { $0 as any Error }) }
        }
        if !isRunning { promise.fail(DialFailure.ended) }
        let seed = try await promise.futureResult.get()
        await self.takeRoute(toSeed: endpoint)
        self.step(.exchange(seed))
        var askedAt = Instant.now()
        let deadline = askedAt + Self.welcomeTimeout
        while self.directory.reachable(seed) == nil {
            let now = Instant.now()
            guard now < deadline else { throw DialFailure.unreachable("it sent no membership information") }
            // If the seed has dialled this node at the same time, the question may have been lost with the closed stream.
            if now - askedAt >= .seconds(1) {
                // The membership asks a node that it does not know only over an open stream.
                guard await self.askStreams({ $0.open[seed] != nil }) == true else {
                    throw DialFailure.unreachable("it closed the connection without an answer")
                }
                self.step(.exchange(seed))
                askedAt = now
            }
            try await Task.sleep(for: .milliseconds(10))
        }
        return seed
    }
}

extension DialFailure {
    var text: String {
        switch self {
        case .connectionRefused: "nothing listens there"
        case .unreachable(let reason): reason
        case .ended: "it closed the connection during the handshake"
        case .refused(let reason):
            switch reason {
            case .unknownKey:
                "knows no key of this token: the token belongs to another mesh, or its keys were rotated "
                    + "out; print a new one on a member with 'meshnode token'"
            case .wrongMesh: "belongs to another mesh than this token"
            case .unsupportedVersion:
                "uses a different protocol version than this node, which uses \(ProtocolVersion.current): "
                    + "all nodes of a mesh need compatible meshnode versions; 'meshnode members' shows them"
            case .olderRelease: "\(StreamRefusal.olderReleaseCause): \(StreamRefusal.olderReleaseFix)"
            case .unknownMeshVersion:
                "runs 0.7.0, and does not know its mesh's version yet; if that lasts, \(StreamRefusal.olderReleaseFix)"
            case .notAdmitted: "does not admit this node"
            case .isHTTP: "is an HTTP port: use the node's --bind port, 7946 by default"
            case .busy: "is busy"
            case .isSelf: "is this node itself"
            case .staleBoot: "has seen a later start of this node: the data directory is an outdated copy"
            case .cloned: "knows a running node with this identity: the data directory is a copy"
            case .unwelcome: "was evicted, or runs on an outdated copy of its data directory"
            case .duplicate: "is connecting to this node already"
            case .timedOut: "did not finish the handshake in time"
            default: "aborted the handshake (\(reason.rawValue))"
            }
        }
    }
}
