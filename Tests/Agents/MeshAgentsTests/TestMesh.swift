import Logging
import MeshAPI
import MeshCapabilities
import MeshCore
import MeshPlacement
import MeshRuns
import Synchronization
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshRunActors
@testable import MeshStore

/// What happens to one command that an attempt sends.
enum Fault: CaseIterable, Sendable {
    /// The node dies before the command is sent, or before its answer arrives.
    case crashBefore, crashAfter
    /// The mesh starts the attempt elsewhere while this execution goes on.
    case staleBefore, staleAfter
    /// The command is carried out, but its answer is lost, so the attempt repeats it.
    case answerLost
    /// A copy of the command arrives again after later ones.
    case delayedCopy
}

/// The fault for each command, by its number.
struct Faults: Sendable {
    /// Plants a bug: it changes each command for a run actor, and the entries that follow it.
    var tamper: (@Sendable (inout RunActor.Command, inout [[UInt8]]) -> Void)?
    var at: @Sendable (Int) -> Fault?

    init(
        tamper: (@Sendable (inout RunActor.Command, inout [[UInt8]]) -> Void)?, at: @escaping @Sendable (Int) -> Fault?
    ) {
        (self.tamper, self.at) = (tamper, at)
    }

    init(at: @escaping @Sendable (Int) -> Fault?) { self.init(tamper: nil, at: at) }
}

/// The agent layer on an in-memory mesh, with faults between attempts and their run actors.
final class TestMesh: PartitionedMesh {
    private struct State {
        var copies: [OutgoingMessage] = []
        /// The attempts that have crashed, and the runs whose next release is lost with the crash.
        var dead: Set<String> = []
        var unreleased: Set<ActorPath> = []
    }

    let memory: InMemoryMesh
    let draining = Atomic(false)
    /// How many claims and commands attempts have sent.
    let commands = Atomic(0)
    /// Can hold up a call to an actor, so that something else happens first.
    @TaskLocal static var beforeCall: (@Sendable () async throws -> Void)?
    private let faults: Faults
    private let state = Mutex(State())

    static var settings: AgentSettings {
        var settings = AgentSettings()
        settings.retryPause = .zero
        settings.checkPeriod = .milliseconds(40)
        settings.parkAfter = .milliseconds(20)
        settings.stopGrace = .seconds(60)
        settings.stallPause = .milliseconds(20)
        return settings
    }

    private init(seed: UInt64, faults: Faults) {
        self.faults = faults
        self.memory = InMemoryMesh(node: NodeID(high: 1, low: 1), name: "alpha", seed: seed) { key in
            guard key.hasPrefix("agent/"), key != "agent/missing", key != AgentCatalog.key(of: RunWork.closing),
                let path = try? PathPattern("/meshnode/" + key)
            else { return nil }
            return ActorDefinition(
                name: key, path: path, handler: .named(kind: "Test", spec: Array(key.dropFirst(6).utf8)), source: "")
        }
    }

    static func with(
        _ agents: [Agent], seed: UInt64 = 0, settings: AgentSettings = TestMesh.settings,
        faults: Faults = Faults { _ in nil }, replacing handlers: [(Engine) -> HandlerKind] = [],
        _ body: (AgentService, TestMesh) async throws -> Void
    ) async throws {
        let mesh = TestMesh(seed: seed, faults: faults)
        let catalog = AgentCatalog([
            "Test": { name in try #require(agents.first { Array($0.contract.name.utf8) == name }) },
            FlowSpec.kind: { Agent(try FlowSpec(compiled: $0)) },
        ])
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let engine = Engine(mesh: mesh, catalog: catalog, settings: settings, logger: logger)
        let dispatching = Task { await engine.run() }
        defer { dispatching.cancel() }
        var installed = engine.meshExtension
        installed.handlers += handlers.map { $0(engine) }
        try await mesh.memory.running(installed) { try await body(engine.service(for: .admin), mesh) }
    }

    /// The paths of the actors of one kind that have state, once no message is on its way.
    func settledActors(_ kind: String) async throws -> [ActorPath] {
        try await eventually { !self.memory.contents.isBusy }
        return self.memory.contents.actors.keys.filter { $0.segments[1] == kind }
    }

    /// Ends `body` after two minutes, with an error that shows the open runs and their sessions.
    func withDeadline<Result: Sendable>(_ body: @escaping @Sendable () async throws -> Result) async throws -> Result {
        try await withThrowingTaskGroup(of: Result.self) { group in
            group.addTask { try await body() }
            group.addTask {
                try await Task.sleep(for: .seconds(120))
                throw Stuck(description: self.openWork)
            }
            defer { group.cancelAll() }
            return try #require(try await group.next())
        }
    }

    private struct Stuck: Error, CustomStringConvertible {
        var description: String
    }

    private var openWork: String {
        let open = self.memory.contents.actors.compactMap { path, state -> [String]? in
            if let gate = state[GateActor.key] { return ["\(path)", String(decoding: gate, as: UTF8.self)] }
            guard let record = state[RunActor.recordKey], (try? JSON.decode(RunRecord.self, from: record))?.open != nil
            else { return nil }
            let lines = [record] + SegmentedLog.page(from: 0, in: state)
            return ["\(path)"] + lines.map { String(decoding: $0.prefix(2_000), as: UTF8.self) }
        }
        return (["the deadline has passed"] + open.joined()).joined(separator: "\n")
    }

    var localNode: NodeID { self.memory.localNode }
    var members: [NodeID] { self.memory.members }
    var isDraining: Bool { self.draining.load(ordering: .relaxed) }
    func name(of node: NodeID) -> String { self.memory.name(of: node) }
    var placement: Placement { self.memory.placement }
    var meshVersion: UInt16 { self.memory.meshVersion }
    var leaderships: [Partition: UInt64] { self.memory.leaderships }
    func leads(actor path: ActorPath) -> Bool { true }
    func hosts(for path: ActorPath, _ placement: ActorPlacement) -> [NodeID] { self.members }
    func awaitMesh() {}
    func definition(named name: String) -> ActorDefinition? { self.memory.definition(named: name) }
    func definitions(ofKind kind: String) -> [ActorDefinition] { [] }

    func request(_ body: [UInt8], of service: String, on node: NodeID, timeout: Duration) async throws -> [UInt8] {
        try await self.memory.request(body, of: service, on: node, timeout: timeout)
    }

    func entries(prefix: String, from start: String, limit: Int, in partition: Partition) -> [StorageEntry] {
        self.memory.entries(prefix: prefix, from: start, limit: limit, in: partition)
    }

    func call(_ message: OutgoingMessage) async throws -> MessageReply {
        if let hold = Self.beforeCall { try await Self.$beforeCall.withValue(nil) { try await hold() } }
        guard message.path.segments[1] == "run" else { return try await self.memory.call(message) }
        var (message, lines) = (message, Lines.split(message.body))
        var command = try JSON.decode(RunActor.Command.self, from: lines.removeFirst())
        if let tamper = self.faults.tamper {
            if case .joined(var end, var next) = command {
                tamper(&end, &lines)
                tamper(&next, &lines)
                command = .joined(end: end, next: next)
            } else {
                tamper(&command, &lines)
            }
            message.body = Lines.join(command, lines)
        }
        if case .joined(let end, _) = command { command = end }
        switch command {
        case .start(let request) where request.claim != nil:
            // The caller's node survives, and only the attempt is lost.
            do { return try await self.disturb(message, of: nil) } catch is CancellationError {
                _ = try await self.memory.call(message)
                return MessageReply(id: "", body: JSON.encode(RunActor.Admission.started))
            }
        case .claim, .claimClosing: return try await self.disturb(message, of: nil)
        case .begin(let attempt, _, _, _), .end(let attempt, _), .record(let attempt, _, _, _, _),
            .cancelWait(let attempt, _), .park(let attempt, _, _, _), .finish(let attempt, _, _):
            return try await self.disturb(message, of: "\(message.path) \(attempt)")
        case .release where self.state.withLock({ $0.unreleased.remove(message.path) }) != nil:
            throw CancellationError()
        default: return try await self.memory.call(message)
        }
    }

    private func disturb(_ message: OutgoingMessage, of attempt: String?) async throws -> MessageReply {
        func crash() throws {
            self.state.withLock { state in
                if let attempt { state.dead.insert(attempt) }
                state.unreleased.insert(message.path)
            }
            throw CancellationError()
        }
        guard !self.state.withLock({ $0.dead.contains(attempt ?? "") }) else { throw CancellationError() }
        let number = self.commands.add(1, ordering: .relaxed).oldValue
        let fault = self.faults.at(number)
        if fault == .crashBefore { try crash() }
        if fault == .staleBefore { try await self.takeAway(message.path) }
        let reply = try await self.memory.call(message)
        if number % 3 == 0 {
            for copy in self.state.withLock({ exchange(&$0.copies, with: []) }) { _ = try await self.memory.call(copy) }
        }
        switch fault {
        case .crashAfter: try crash()
        case .staleAfter: try await self.takeAway(message.path)
        case .answerLost: throw MeshError(.unavailable, "the answer was lost", accepted: .unknown)
        case .delayedCopy: self.state.withLock { $0.copies.append(message) }
        default: break
        }
        return reply
    }

    /// Dispatches the run again, without telling its attempt.
    func takeAway(_ run: ActorPath, _ reason: RunActor.Release = .interrupted) async throws {
        let actors = ActorClient(mesh: self.memory)
        guard let claim = try await actors.record(of: String(run.segments[2]))?.open?.claim else { return }
        _ = try await actors.call(run, RunActor.Command.release(token: claim.token, reason), as: Ignored.self)
    }
}

func eventually(_ condition: () async throws -> Bool) async throws {
    var backoff = PollBackoff(for: .seconds(60))
    while try await !condition() { try #require(try await backoff.wait(), "the condition did not become true") }
}

/// A list that tasks append to.
final class Recorder<Element: Sendable>: Sendable {
    private let elements = Mutex<[Element]>([])

    var all: [Element] { self.elements.withLock { $0 } }
    func add(_ element: Element) { self.elements.withLock { $0.append(element) } }
}

extension Agent {
    init(
        _ name: String, timeout: Duration? = nil, concurrencyMax: Int? = nil,
        _ function: @escaping @Sendable (RunContext) async throws -> JSONValue
    ) {
        self.init(AgentContract(name: name), timeout: timeout, concurrencyMax: concurrencyMax, function: function)
    }
}

extension AgentService {
    func start(_ agent: String, _ input: JSONValue = "hi", session: String? = nil) async throws -> String {
        try await self.start(RunStart(agent: agent, input: input, session: session))
    }

    func finish(_ agent: String, _ input: JSONValue = "hi", session: String? = nil) async throws -> RunView {
        try await self.end(of: self.start(agent, input, session: session)).view
    }

    func allEvents(of id: String, after cursor: String? = nil) async throws -> [RunEvent] {
        var events: [RunEvent] = []
        try await self.events(of: id, after: cursor).read { events += $0 }
        return events
    }

    /// Checks the rules that hold for the journal of every finished run, and returns how often each step began.
    @discardableResult
    func checkJournal(of id: String) async throws -> [String: Int] {
        let entries = try #require(try await self.actors.journal(of: id, from: 0)).entries
        var (begun, ended, ends) = ([String: Int](), Set<String>(), 0)
        for entry in entries {
            #expect(ends == 0, "an entry follows the end of the run")
            switch entry {
            case .began(let step):
                #expect(!ended.contains(step.key), "\(step.key) began after it was recorded")
                begun[step.key, default: 0] += 1
            case .ended(let step): #expect(ended.insert(step.key).inserted, "\(step.key) was recorded twice")
            case .finished: ends += 1
            case .accepted, .attempt, .asked, .settled, .wrote, .earlier, .parted: break
            }
        }
        #expect(ends == 1)
        return begun
    }
}

extension [RunEvent] {
    /// What a reader that obeys `reset` has of each step, by agent and key.
    var texts: [String: String] {
        self.reduce(into: [:]) { texts, event in
            let key = "\(event.body.agent) \(event.body.step ?? "")"
            if event.kind == .chunk { texts[key, default: ""] += event.body.data.text }
            if event.kind == .reset { texts[key] = nil }
        }
    }
}

/// Waits until the task is canceled.
func hang() async throws -> Never {
    while true { try await Task.sleep(for: .seconds(1)) }
}
