import MeshAPI
import MeshCore
import MeshStore
import MeshWorkers

@testable import MeshEngine
@testable import MeshJournal

/// One connection of a worker to a node's real `WorkerHub`. Messages keep their order, and may be late.
final class WorkerLink: WorkerSocket, @unchecked Sendable {
    /// The fields of a node's frame that `NodeFrame` leaves out.
    struct Head: Decodable {
        var type: String
        var id: Int?
        var until: Int64?
    }

    /// One direction.
    private final class Lane {
        private var queue: [(due: Int64, arrive: () -> Void)] = []

        /// Returns the milliseconds until it is due.
        func add(after latency: Int, _ arrive: @escaping () -> Void) -> Int {
            let now = Scheduler.shared.now
            let due = max(now + 1_000 * Int64(latency), self.queue.last?.due ?? 0)
            self.queue.append((due, arrive))
            return Int((due - now + 999) / 1_000)
        }

        func deliver() {
            while self.queue.first?.due ?? .max <= Scheduler.shared.now { self.queue.removeFirst().arrive() }
        }
    }

    let node: SimulatedNode
    var executions: [Int: any Execution] = [:]
    /// The worker has sent or received `drain`.
    var isDraining = false
    /// Nothing arrives any more, although the ends may not know that yet.
    private var isBroken = false
    /// The executions to which the node has sent `stop`.
    private var stopped: Set<Int> = []
    private let arrived = MessageQueue()
    private let (up, down) = (Lane(), Lane())
    private let worker: SimulatedWorker
    private unowned let world: World
    private let scheduler = Scheduler.shared

    init(from worker: SimulatedWorker, to node: SimulatedNode, in world: World) {
        (self.worker, self.node, self.world) = (worker, node, world)
        self.scheduler.after(0, on: node) {
            guard let engine = node.engine else { return self.endAtWorker(after: 0) }
            engine.tasks.spawn {
                await engine.workers?.serve(self) { _ in }
                // The machine may have crashed with the node, and then only silence tells the worker.
                self.endAtWorker(after: node.engine == nil ? self.silence : 0)
            }
        }
    }

    private var silence: Int { self.scheduler.draw(0...self.scheduler.pick([3, 3_000])) }

    // MARK: The node's end

    var pulse: SocketPulse {
        var pulse = SocketPulse()
        pulse.hasEverAnswered = true
        pulse.unanswered = self.worker.frozenSince.map { Int((self.scheduler.now - $0) / 1_000_000) } ?? 0
        if pulse.unanswered > 0 { pulse.silentSince = .now - .seconds(pulse.unanswered - 1) }
        return pulse
    }

    func receive() async throws -> [[UInt8]] { try await self.arrived.receive() }

    func send(_ message: [UInt8]) throws {
        guard self.node.engine != nil else { return }
        let frames = try Lines.split(message).map { (head: try JSON.decode(Head.self, from: $0), line: $0) }
        for (head, _) in frames where head.type == "stop" { self.stopped.insert(head.id ?? 0) }
        self.toWorker(after: self.worker.latency) {
            for (head, line) in frames where !self.isBroken { self.worker.receive(line, head, on: self) }
        }
    }

    private func toWorker(after latency: Int, _ arrive: @escaping () -> Void) {
        self.worker.after(self.down.add(after: latency, arrive), self.down.deliver)
    }

    private func endAtWorker(after latency: Int) { self.toWorker(after: latency) { self.worker.lose(self) } }

    // MARK: The worker's end

    func post(_ line: [UInt8], of execution: Int? = nil, onArrival: @escaping () -> Void = {}) {
        self.world.note("\(self.worker.name) -> n\(self.node.index) \(String(decoding: line, as: UTF8.self))")
        self.toNode(after: self.worker.latency) {
            guard !self.isBroken else { return }
            if self.world.flaw == .unreadFrames, self.stopped.contains(execution ?? 0),
                (try? JSON.decode(Head.self, from: line))?.type != "stopped"
            {
                return
            }
            onArrival()
            _ = try? self.arrived.offer(line)
        }
    }

    /// What was sent before still arrives.
    func close() { self.toNode(after: self.worker.latency) { self.arrived.finish() } }

    /// What is under way is lost, and each end notices in its own time.
    func sever() {
        self.isBroken = true
        self.toNode(after: self.silence) { self.arrived.finish() }
        self.endAtWorker(after: self.silence)
    }

    private func toNode(after latency: Int, _ arrive: @escaping () -> Void) {
        self.scheduler.after(self.up.add(after: latency, arrive), on: self.node, self.up.deliver)
    }
}
