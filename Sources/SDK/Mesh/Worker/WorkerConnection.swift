internal import Logging
internal import MeshAPI
internal import MeshClient
internal import MeshRuns
internal import NIOCore
internal import ServiceLifecycle
internal import Synchronization

/// An execution of a run, or an activation of an actor.
protocol Work: Sendable {
    /// Returns once it has sent its last frame.
    func serve() async
    func receive(_ frame: [UInt8], type: String)
    /// The task of `serve` is canceled next.
    func stop()
}

/// One WebSocket of a worker, and the work that it has brought.
final class WorkerConnection: Sendable {
    /// Why the worker needs another connection. This one may still have work to finish.
    struct Ending: Sendable {
        var reason: AgentError
        var isFinal = false
        /// Since the welcome, if there was one.
        var lasted: Duration?

        var isDenied: Bool { ["unauthenticated", "forbidden"].contains(self.reason.code) }
    }

    /// The welcome lacks a feature that this SDK needs.
    private struct NodeTooOld: Error { var needed: String }

    private struct State {
        var work: [Int: (work: any Work, task: Task<Void, Never>)] = [:]
        var welcomed: ContinuousClock.Instant?
        var isDraining = false
        /// No step may begin without asking, since a drain has been announced.
        var mustAsk = false
        var hasEnded = false
    }

    private static let beat = TimeAmount.milliseconds(100)
    /// A little longer than the node waits, so that it warns of the overlap.
    private static let lingerMax = Duration.seconds(65)

    private let connection: WebSocket
    private let writer: FrameWriter
    private let setup: WorkerSetup
    private let endings: Inbox<Ending>
    private let state = Mutex(State())

    private init(_ connection: WebSocket, _ setup: WorkerSetup, _ endings: Inbox<Ending>) {
        self.connection = connection
        self.writer = FrameWriter(connection.channel)
        self.setup = setup
        self.endings = endings
    }

    /// Adds exactly one ending.
    static func serve(_ address: NodeAddress, after pause: Duration, _ setup: WorkerSetup, _ endings: Inbox<Ending>)
        async
    {
        // A new mesh lacks the feature for a moment, so only a second welcome without it is final.
        var needed = ""
        for pause in [pause, .seconds(1)] {
            do { return try await self.connect(to: address, after: pause, setup, endings) } catch {
                needed = (error as? NodeTooOld)?.needed ?? needed
            }
        }
        let error = AgentError(.unsupported, needed, hint: "upgrade all nodes")
        endings.add(Ending(reason: error, isFinal: true))
    }

    /// Adds one ending, unless it throws `NodeTooOld`.
    private static func connect(
        to address: NodeAddress, after pause: Duration, _ setup: WorkerSetup, _ endings: Inbox<Ending>
    ) async throws {
        let connection: WebSocket
        do {
            connection = try await cancelWhenGracefulShutdown {
                try await Task.sleep(for: pause)
                return try await WebSocket(
                    to: address, path: setup.checks == nil ? "/v1/workers/connect" : "/v1/workers/check")
            }
        } catch { return endings.add(Ending(reason: AgentError(thrown: error))) }
        let worker = WorkerConnection(connection, setup, endings)
        var hello = setup.hello
        if setup.outdated.contains(address) {
            hello = hello.filter { ["type", "protocol", "instance", "slots"].contains($0.key) }
            hello["agents"] = .array([])
            hello["actors"] = .array([])
        }
        hello["clock"] = .integer(Int(HeldGrant.clock))
        do { try worker.writer.send(hello) } catch { return worker.end(error, isFinal: true) }
        try await withGracefulShutdownHandler {
            try await worker.serve()
        } onGracefulShutdown: {
            try? worker.writer.send(["type": "drain"])
            worker.drain()
        }
    }

    private func serve() async throws {
        let unwelcome = self.connection.channel.eventLoop.scheduleTask(in: .seconds(30)) {
            if self.state.withLock({ $0.welcomed == nil }) { self.connection.close() }
        }
        let watch = Task { try await self.leaveUnavailableNode() }
        var tooOld: NodeTooOld?
        do {
            while true {
                for line in try await self.connection.take().flatMap({ Array(buffer: $0).split(separator: 0x0A) }) {
                    try self.handle(Array(line))
                }
            }
        } catch let error as NodeTooOld { tooOld = error } catch { self.end(AgentError(thrown: error)) }
        unwelcome.cancel()
        watch.cancel()
        self.connection.close()
        // The work continues on other workers.
        let open = self.state.withLock { Array($0.work.values) }
        for entry in open {
            entry.work.stop()
            entry.task.cancel()
        }
        for entry in open { await entry.task.value }
        if let tooOld { throw tooOld }
    }

    private func leaveUnavailableNode() async throws {
        var others = self.setup.client.failover.nodes
        let name = self.connection.address.description
        guard others.count > 1, let index = others.firstIndex(where: { $0.address.description == name }) else { return }
        let node = others.remove(at: index)
        let outage = try await waitForOutage(of: node, among: others)
        guard !Task.isCancelled, !self.state.withLock({ $0.mustAsk }) else { return }
        switch outage {
        case .cutOff:
            self.end(AgentError(.connectionFailed, "the node at \(name) is cut off from its mesh"))
            self.connection.close()
        case .notReady:
            // A node that is shutting down may send its own `drain` only seconds later.
            self.end(AgentError(.connectionFailed, "the node at \(name) is not ready"))
            try self.writer.send(["type": "drain"])
            self.drain()
        }
    }

    private func handle(_ line: [UInt8]) throws {
        // An actor's message may be JSON that `ExactJSON` cannot hold.
        struct Header: Decodable {
            var type: String
            var id: Int?
            var until: Int64?
            var after: Int?
            var derivesKeys: Bool?

            private enum CodingKeys: String, CodingKey {
                case type, id, until, after
                case derivesKeys = "derives_keys"
            }
        }
        let header: Header
        do { header = try JSON.decode(from: line) } catch {
            // A turn whose body is nested too deeply must reach its activation, which fails only that turn.
            header = try JSON.decode(from: outline(ofFrame: line))
            guard header.type == "turn" || header.type == "rows" else { throw error }
        }
        let id = header.id ?? -1
        let term = header.until.map { StepGrant.Term(until: $0, after: header.after) }
        if let entry = self.state.withLock({ $0.work[id] }) {
            if let term { (entry.work as? WorkerRun)?.state.withLock { $0.grant.term = term } }
            guard header.type == "stop" else { return entry.work.receive(line, type: header.type) }
            entry.work.stop()
            if case .stop(.canceled)? = try? JSON.decode(NodeFrame.self, from: line), entry.work is WorkerRun {
                self.sendBusy(for: id)
            }
            return entry.task.cancel()
        }
        if header.type == "run" {
            let start = try JSON.decode(NodeFrame.Run.self, from: line)
            let run = WorkerRun(
                id, start, derivesKeys: header.derivesKeys == true, writer: self.writer,
                setup: self.setup)
            run.state.withLock { $0.grant.term = term }
            return self.begin(id, run)
        }
        let frame = (try? JSON.decode(Frame.self, from: line)) ?? [:]
        switch header.type {
        case "activate": self.begin(id, WorkerActivation(frame, writer: self.writer, setup: self.setup))
        case "welcome":
            try self.check(features: frame["features"]?.array?.map(\.text) ?? [])
            self.state.withLock { $0.welcomed = .now }
            guard self.setup.checks == nil else { break }
            let names = (self.setup.agents.keys.sorted() + self.setup.actors.keys.sorted()).joined(separator: ", ")
            self.setup.logger.info("serving \(names) through the node \(frame["node"]?.text ?? "")")
        case "checked": self.setup.checks?.add(try JSON.decode(from: line))
        case "check_done":
            self.setup.checks?.finish()
            self.connection.close()
        case "drain":
            self.end(
                AgentError(
                    .connectionFailed, "the node at \(self.connection.address.description) is going away"))
            self.drain()
        case "error":
            self.end(AgentError(json: frame["error"] ?? .null), isFinal: frame["retry"] != true)
            self.connection.close()
        default: break
        }
    }

    private func check(features: [String]) throws {
        guard features.contains(ServedActor.feature) else {
            throw NodeTooOld(needed: "this SDK needs meshnode 0.7.0 or later")
        }
        let node = self.connection.address
        guard !features.contains(ServedActor.tablesFeature),
            let actor = self.setup.actors.values.first(where: \.needsTables)
        else {
            guard self.setup.outdated.remove(node) else { return }
            throw AgentError(.connectionFailed, "the node at \(node.description) has been upgraded")
        }
        let needed = "the tables, user, keptEvents or browser methods of \(actor.name) need meshnode 0.8.0 or later"
        guard self.setup.checks == nil else { throw NodeTooOld(needed: needed) }
        self.setup.outdated.insert(node)
        throw AgentError(
            .connectionFailed, "the node at \(node.description) is too old: \(needed)", hint: "upgrade all nodes")
    }

    /// While it gets `busy`, the node lets no other run take the place of a canceled one whose code still executes.
    private func sendBusy(for id: Int) {
        let deadline = ContinuousClock.now + Self.lingerMax
        // The code may block the threads of all tasks.
        self.connection.channel.eventLoop.scheduleRepeatedTask(initialDelay: Self.beat, delay: Self.beat) { beats in
            guard ContinuousClock.now < deadline, self.state.withLock({ $0.work[id] != nil }) else {
                return beats.cancel()
            }
            try self.writer.send(.busy, id: id)
        }
    }

    /// The node cancels each piece of work separately, which a task group cannot do. `serve` waits for these tasks.
    private func begin(_ id: Int, _ work: some Work) {
        self.state.withLock { state in
            if state.mustAsk { Self.announceDrain(to: work) }
            let task = Task {
                await work.serve()
                self.state.withLock { $0.work[id] = nil }
                self.closeIfDrained()
            }
            state.work[id] = (work, task)
        }
    }

    private static func announceDrain(to work: any Work) {
        (work as? WorkerRun)?.state.withLock { $0.grant.isRevoked = true }
        (work as? WorkerActivation)?.drain()
    }

    private func drain() {
        self.state.withLock { state in
            state.mustAsk = true
            for entry in state.work.values { Self.announceDrain(to: entry.work) }
        }
        let loop = self.connection.channel.eventLoop
        // The node may have sent work before it saw the drain.
        loop.scheduleTask(in: .milliseconds(50)) {
            self.state.withLock { $0.isDraining = true }
            self.closeIfDrained()
        }
        let deadline = loop.scheduleTask(in: TimeAmount(self.setup.drainTimeout)) { self.connection.close() }
        self.connection.channel.closeFuture.whenComplete { _ in deadline.cancel() }
    }

    private func closeIfDrained() {
        if self.state.withLock({ $0.isDraining && $0.work.isEmpty }) { self.writer.close() }
    }

    private func end(_ reason: AgentError, isFinal: Bool = false) {
        let (hadEnded, welcomed) = self.state.withLock { (exchange(&$0.hasEnded, with: true), $0.welcomed) }
        if !hadEnded { self.endings.add(Ending(reason: reason, isFinal: isFinal, lasted: welcomed.map { .now - $0 })) }
    }
}
