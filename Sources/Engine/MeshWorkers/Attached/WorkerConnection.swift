internal import Logging
internal import MeshAPI
internal import MeshCore
internal import Synchronization

/// One attached worker: its greeting, and the routing of its frames to their slots.
final class WorkerConnection: Sendable {
    enum Purpose: Sendable {
        /// The closure checks and stores the contracts.
        case attach(@Sendable (WorkerHello) async throws -> Void)
        case check(@Sendable (CheckedWorker) async throws -> Void)
    }

    private struct State {
        var instance = ""
        var versions: [String: WorkerVersion] = [:]
        var actorCode: [String: ActorCode] = [:]
        var isFrozen = false
        var slots: [Int: WorkerSlot] = [:]
        var isOpen = false
        var wasSentAway = false
        /// What the worker was last told. Nil until its welcome.
        var isOnStandby: Bool?
        var isOrdered = false
        var hasDiagnostics = false
        var features: [String] = []
        var hello: WorkerHello?
        var clock: WorkerClock?
    }

    private static let version = 1
    private static let actorMethods = "actor_methods"
    private static let helloTimeout = Duration.seconds(10)
    /// For the last frames, to a worker that does not read.
    private static let closeTimeout = Duration.seconds(2)
    /// A worker that has missed so many pings is frozen.
    private static let unansweredMax = 5
    /// A larger message would keep the socket's thread from its other connections.
    private static let dispatchedBytesMax = 64 << 10

    let node: String
    let outgoing = MessageQueue(bytesMax: 8 << 20)
    let gate = TurnGate()
    private let hub: WorkerHub
    private let socket: any WorkerSocket
    private let key: WorkerKey?
    /// The members that each frame of an actor gets.
    private let stamps: [(name: String, value: [UInt8])]
    private let number: Int
    private let state = Mutex(State())
    private let closing = MessageQueue()
    private let greeting = AsyncStream.makeStream(of: WorkerHello.self)

    init(hub: WorkerHub, socket: any WorkerSocket, isRestricted: Bool, key: WorkerKey? = nil) {
        self.key = key
        var stamps = isRestricted ? [("restricted", Array("true".utf8))] : []
        if let key { stamps.append(("caller", JSON.encode(key))) }
        self.stamps = stamps
        self.hub = hub
        self.socket = socket
        self.number = hub.nextNumber()
        self.node = hub.mesh.name(of: hub.mesh.localNode)
    }

    var instance: String { self.state.withLock { $0.instance } }

    var versions: [String: WorkerVersion] { self.state.withLock { $0.versions } }
    var actorCode: [String: ActorCode] { self.state.withLock { $0.actorCode } }
    var isOrdered: Bool { self.state.withLock { $0.isOrdered } }
    var features: [String] { self.state.withLock { $0.features } }
    var hasDiagnostics: Bool { self.state.withLock { $0.hasDiagnostics } }
    var clock: WorkerClock? { self.state.withLock { $0.clock } }
    var hello: WorkerHello? { self.state.withLock { $0.hello } }

    func run(_ purpose: Purpose) async {
        await withTaskGroup(of: Bool.self) { group in
            if case .check(let check) = purpose {
                group.addTask {
                    guard let hello = await self.greeting.stream.first(where: { _ in true }) else { return false }
                    do { try await check(CheckedWorker(hello: hello, connection: self)) } catch {
                        self.close(with: error as? MeshError ?? MeshError(.internalError, "\(error)"))
                    }
                    self.close(with: nil)
                    return false
                }
            }
            group.addTask {
                try? await self.socket.send(from: self.outgoing)
                return true
            }
            group.addTask {
                do { try await self.read(purpose) } catch let error as MeshError { self.close(with: error) } catch {}
                self.close(with: nil)
                return false
            }
            group.addTask {
                try? await Task.sleep(for: Self.helloTimeout)
                if self.instance.isEmpty { self.reject(because: "no 'hello' arrived within \(Self.helloTimeout)") }
                return false
            }
            group.addTask {
                _ = try? await self.closing.receive()
                try? await Task.sleep(for: Self.closeTimeout)
                return true
            }
            while await group.next() == false {}
            group.cancelAll()
        }
        self.close(with: nil)
    }

    /// Nil if the worker has gone.
    func open(_ target: WorkerTarget, to receiver: ActorLink.Receiver? = nil) -> WorkerSlot? {
        let slot = WorkerSlot(id: self.hub.nextNumber(), target: target, connection: self, receiver: receiver)
        return self.state.withLock { state in
            guard state.isOpen else { return nil }
            state.slots[slot.id] = slot
            return slot
        }
    }

    func forget(_ slot: WorkerSlot) { self.state.withLock { $0.slots[slot.id] = nil } }

    func change(_ body: (inout WorkerView) -> Void) {
        self.hub.change { table in
            guard var view = table.local[self.number] else { return }
            body(&view)
            table.local[self.number] = view
        }
    }

    /// Sends a frame without waiting for room.
    func post(_ frame: JSONValue) {
        let bytes = JSON.encode(frame)
        if (try? self.outgoing.offer(bytes)) == false { Task { try? await self.outgoing.send(bytes) } }
    }

    func reject(because reason: String) { self.close(with: Self.violation(reason)) }

    /// Has the worker stop its work and connect again, to this node unless that is draining.
    func sendAway() {
        guard self.state.withLock({ !exchange(&$0.wasSentAway, with: true) }) else { return }
        self.post(["type": "drain"])
        self.drain()
    }

    /// The workers of an SDK that reports no `source` may never answer pings.
    private var promisesPongs: Bool {
        self.features.contains(Self.actorMethods) || self.versions.values.contains { $0.source != nil }
    }

    /// Notices that the worker has frozen or thawed.
    func checkPulse() {
        let pulse = self.socket.pulse
        let isFrozen = pulse.unanswered >= Self.unansweredMax && (pulse.hasEverAnswered || self.promisesPongs)
        defer { if isFrozen, let since = pulse.silentSince { self.evictActors(silentSince: since) } }
        guard self.state.withLock({ exchange(&$0.isFrozen, with: isFrozen) }) != isFrozen else { return }
        self.change { $0.frozen = isFrozen ? true : nil }
        self.hub.news.fire()
        guard isFrozen, let since = pulse.silentSince else {
            return self.hub.logger.info("a worker answers again", metadata: ["instance": "\(self.instance)"])
        }
        self.hub.logger.warning(
            "a worker is frozen and gets no new runs; a handler may be blocking its event loop",
            metadata: ["instance": "\(self.instance)"])
        // These runs were sent after a ping that it has not read, so it has not begun them.
        for slot in self.state.withLock({ Array($0.slots.values) }) where slot.opened > since && !slot.target.isActor {
            slot.close()
        }
    }

    /// A frozen worker loses its idle actors, and the turns that it has not begun, once another worker can take them.
    private func evictActors(silentSince: ContinuousClock.Instant) {
        var isServed: [ActorRoute: Bool] = [:]
        for slot in self.state.withLock({ Array($0.slots.values) }) where slot.turnSent ?? .now > silentSince {
            guard case .actorRoute(var route) = slot.target else { continue }
            (route.instance, route.version) = (nil, nil)
            isServed[route] = isServed[route] ?? self.hub.hasWorker(for: route)
            guard isServed[route] == true else { continue }
            slot.say(.frozen)
            slot.close()
        }
    }

    /// Tells the worker when its background tasks must end or begin.
    func checkStandby() {
        guard self.features.contains("standby"), let hello = self.hello,
            let told = self.state.withLock({ $0.isOnStandby }),
            told != self.hub.isOnStandby(hello)
        else { return }
        self.state.withLock { $0.isOnStandby = !told }
        self.post(["type": "standby", "standby": .bool(!told)])
    }

    /// Its actors move to other workers, and its runs stay.
    func retire() {
        self.change { $0.retired = true }
        self.hub.noteRoster()
        self.hub.news.fire()
        for slot in self.state.withLock({ Array($0.slots.values) }) where slot.target.isActor {
            slot.tell(JSON.encode(["type": "drain"]))
        }
    }

    private func drain() {
        self.change { $0.draining = true }
        self.hub.noteRoster()
        self.hub.news.fire()
        let frame = JSON.encode(["type": "drain"])
        for slot in self.state.withLock({ Array($0.slots.values) }) { slot.tell(frame) }
    }

    private func read(_ purpose: Purpose) async throws {
        var wasGreeted = false
        while case let messages = try await self.receive(wasGreeted: wasGreeted), !messages.isEmpty {
            for line in messages.flatMap({ $0.split(separator: 0x0A) }) {
                let frame = ScannedFrame(Array(line))
                let (type, id) = try self.parse(frame)
                if wasGreeted {
                    try await self.route(frame, type: type, id: id)
                    continue
                }
                guard type == "hello" else { throw Self.violation("the first frame is '\(type)' and not 'hello'") }
                try await self.greet(frame.bytes, version: frame["protocol"].map(Self.word), purpose)
                wasGreeted = true
            }
        }
    }

    private func receive(wasGreeted: Bool) async throws -> [[UInt8]] {
        guard wasGreeted else { return try await self.socket.receive() }
        return try await self.socket.receive { self.dispatch($0) }
    }

    /// Hands frames to their slots on the socket's thread. Returns the rest of the message, from the first frame that
    /// needs the reading task.
    private func dispatch(_ message: [UInt8]) -> [UInt8] {
        guard message.count <= Self.dispatchedBytesMax else { return message }
        for line in message.split(separator: 0x0A) {
            let frame = ScannedFrame(Array(line))
            guard let (type, id) = try? self.parse(frame), type != "drain", type != "inactive", let id,
                let slot = self.state.withLock({ $0.slots[id] }), slot.incoming?.isFull != true
            else { return Array(message[line.startIndex...]) }
            self.hand(frame, type: type, to: slot)
        }
        return []
    }

    /// Also notes the worker's clock, if the frame has it.
    private func parse(_ frame: ScannedFrame) throws(MeshError) -> (type: String, id: Int?) {
        let id = frame["id"].flatMap { Int(Self.word($0)) }
        guard let type = frame["type"].map(Self.word), frame.isValid || self.isOfActor(type: type, id: id) else {
            let start = String(decoding: frame.bytes.prefix(64), as: UTF8.self)
            throw Self.violation("a frame is not a JSON object with a 'type': \(start)")
        }
        if let clock = WorkerClock(frame["clock"].flatMap { Int64(Self.word($0)) }) {
            self.state.withLock { $0.clock = clock }
        }
        return (type, id)
    }

    /// An actor's frame that is not valid JSON fails only its own turn.
    private func isOfActor(type: String, id: Int?) -> Bool {
        guard ["answer", "stopped"].contains(type), let id else { return false }
        return self.state.withLock { $0.slots[id]?.target.isActor ?? true }
    }

    private func route(_ frame: ScannedFrame, type: String, id: Int?) async throws {
        switch (type, id) {
        case ("drain", _): self.drain()
        case ("inactive", _):
            struct Inactive: Decodable { var agents: [String] }
            guard let names = try? JSON.decode(Inactive.self, from: frame.bytes).agents else {
                throw Self.violation("'inactive' needs a list of names in 'agents'")
            }
            self.change { $0.inactive = $0.agents.filter(names.contains) }
            self.hub.noteRoster()
            self.hub.news.fire()
        case (_, let id?):
            // Frames may still arrive for an execution that has ended.
            guard let slot = self.state.withLock({ $0.slots[id] }) else { return }
            try? await slot.incoming?.waitForRoom()
            self.hand(frame, type: type, to: slot)
        default: throw Self.violation("the frame '\(type)' is unknown, or lacks a numeric 'id'")
        }
    }

    /// The caller has seen room in the slot's queue, and holds no lock.
    private func hand(_ frame: ScannedFrame, type: String, to slot: WorkerSlot) {
        var frame = frame
        // The activation may be on another node, so the frame itself says how far its sender is trusted.
        for stamp in self.stamps where slot.target.isActor { frame.stamp(stamp.name, stamp.value) }
        if type == "answer" { slot.noteAnswer() }
        let isLast = type == "finish" || type == "stopped"
        if isLast { slot.noteLastFrame() }
        slot.deliver(frame)
        if isLast { slot.end() }
    }

    private func greet(_ frame: [UInt8], version: String?, _ purpose: Purpose) async throws {
        guard version == String(Self.version) else {
            throw MeshError(
                .invalidArgument, "the worker speaks protocol \(version ?? "none"), and this node \(Self.version)",
                hint: "upgrade the older of the SDK and the node")
        }
        guard let hello = try? JSON.decode(WorkerHello.self, from: frame), 1...128 ~= hello.instance.utf8.count,
            1...1_000_000 ~= hello.slots ?? 1
        else {
            throw Self.violation(
                "'hello' needs an 'instance' of up to 128 bytes, 'slots' from 1 to 1000000, and lists in 'agents' and 'actors'"
            )
        }
        let isOrdered = hello.features?.contains("order") == true
        self.state.withLock {
            $0.instance = hello.instance
            $0.versions = hello.versions
            $0.actorCode = hello.actorCode
            $0.isOrdered = isOrdered
        }
        self.state.withLock { $0.hasDiagnostics = hello.features?.contains("diagnostics") == true }
        let further = (hello.features ?? []).filter { !["order", "diagnostics"].contains($0) && $0.utf8.count <= 32 }
        let limits = self.key?.isLimited == true ? [WorkerKey.limitedFeature] : []
        self.state.withLock { $0.features = further.prefix(16) + limits }
        var welcome = self.welcome()
        guard case .attach(let register) = purpose else {
            self.state.withLock { $0.isOpen = true }
            self.post(.object(welcome))
            self.greeting.continuation.yield(hello)
            return
        }
        guard !self.hub.mesh.isDraining else {
            throw MeshError(.unavailable, "\(self.node) is draining", hint: "connect to another node")
        }
        guard self.hub.mesh.supports(.currentFormats) || !hello.needsVersionGate else {
            throw MeshError(
                .unavailable, "\(WorkerHello.gatedSubject) need every member at this release",
                hint: "finish the upgrade; 'meshnode members' shows the versions")
        }
        try await register(hello)
        self.state.withLock { $0.hello = hello }
        self.gate.attach(self.promisesPongs ? self.socket : nil, threaded: hello.threaded ?? [:])
        let agents = Self.names(of: hello.agents)
        let actors = Self.names(of: hello.actors)
        var view = WorkerView(
            instance: hello.instance, worker: hello.worker.map { String($0.prefix(64)) }, node: self.node,
            slots: hello.slots ?? 64, agents: agents, actors: actors,
            inactive: agents.filter((hello.inactive ?? []).contains))
        view.versions = self.versions
        view.actorCode = actors.isEmpty ? nil : self.actorCode
        view.release = hello.release
        view.replica = hello.replica.map { String($0.prefix(20)) }
        view.retired = self.hub.isRetired(hello) ? true : nil
        view.namespace = self.key?.namespace
        view.ordered = isOrdered ? true : nil
        view.features = self.features.isEmpty ? nil : self.features
        view.diagnostics = self.hasDiagnostics ? true : nil
        self.hub.state.withLock { $0.attachObserver }?(view)
        // Other nodes hear first, so that a call through any of them finds the worker once it was welcomed.
        var announced = view
        announced.busy = view.slots
        announced.actors = []
        self.state.withLock { $0.isOpen = true }
        self.hub.state.withLock { $0.connections[self.number] = self }
        self.hub.change { $0.local[self.number] = announced }
        await self.hub.broadcast()
        let isOnStandby = self.hub.isOnStandby(hello)
        if isOnStandby, self.features.contains("standby") { welcome["standby"] = .bool(true) }
        self.post(.object(welcome))
        self.state.withLock { $0.isOnStandby = isOnStandby }
        self.change { ($0.busy, $0.actors) = (0, actors) }
        self.hub.news.fire()
        self.hub.noteDeaths()
        self.hub.logger.info(
            "a worker attached", metadata: ["instance": "\(hello.instance)", "serves": "\(agents + actors)"])
    }

    /// Every welcome lists all features, because SDKs use only those that it names.
    private func welcome() -> JSONObject {
        let features: [JSONValue] = [
            "deploys", "chat", "chat_options", "approvers", "search", "undo_on_failure", "flow_control", "triggers",
            "end_user", .string(Self.actorMethods), "actor_tables",
        ]
        return [
            "type": "welcome", "protocol": .integer(Self.version), "node": .string(self.node),
            "features": .array(features),
        ]
    }

    private func close(with error: MeshError?) {
        if let error {
            let body = AgentError(error.code.rawValue, error.message, hint: error.hint)
            let retries = [.unavailable, .overloaded, .deadlineExceeded].contains(error.code)
            self.post([
                "type": "error", "retry": .bool(retries),
                "error": ["code": .string(body.code), "message": .string(body.message), "hint": .string(body.hint)],
            ])
            self.hub.logger.warning(
                "a worker was disconnected", metadata: ["instance": "\(self.instance)", "reason": "\(error.message)"])
        }
        self.outgoing.finish()
        self.closing.finish()
        let slots = self.state.withLock { state in
            state.isOpen = false
            return Array(state.slots.values)
        }
        let view = self.hub.state.withLock { state in
            state.connections[self.number] = nil
            let view = state.table.local.removeValue(forKey: self.number)
            state.table.departed = (state.table.departed + [view].compactMap(\.self)).suffix(4)
            return view
        }
        if case let working = slots.filter(\.isWorking), working.count == 1 { working[0].say(.diedAlone) }
        for slot in slots { slot.end() }
        guard let view else { return }
        self.hub.news.fire()
        self.hub.noteDeaths()
        self.hub.logger.info("a worker detached", metadata: ["instance": "\(view.instance)"])
    }

    private static func names(of contracts: [JSONValue]?) -> [String] {
        contracts?.compactMap { $0["name"]?.string } ?? []
    }

    /// A short JSON string or number, without quotes and spaces.
    static func word(_ json: ArraySlice<UInt8>) -> String {
        String(decoding: json.prefix(64).filter { $0 > 0x20 && $0 != UInt8(ascii: "\"") }, as: UTF8.self)
    }

    private static func violation(_ reason: String) -> MeshError {
        MeshError(.invalidArgument, reason, hint: "docs/reference/worker-protocol.md describes the frames")
    }
}
