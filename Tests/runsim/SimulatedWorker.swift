import MeshAPI
import MeshCore
import MeshRuns

/// A worker's process, which speaks the frames of docs/reference/worker-protocol.md, and the faults that befall it.
final class SimulatedWorker: @unchecked Sendable {
    private enum Fault: CaseIterable { case kill, powerLoss, disconnect, freeze, slowNetwork, drain }

    let name: String
    /// In microseconds of the scheduler.
    private(set) var frozenSince: Int64?
    private var thaw: Int64 = 0
    /// At most one of them is not draining.
    private var links: [WorkerLink] = []
    private var life = 0
    private var isUp = true
    private var isLeaving = false
    private var slowNetworks = 0
    private var kinds: [Fault] = []
    private var ambushes = 0
    private let slots = Scheduler.shared.pick([1, 8])
    /// Far below the 500 ms for which a node reads on after `stop`.
    private let latencyMax = Scheduler.shared.pick([0, 3, 40])
    private unowned let world: World
    private let scheduler = Scheduler.shared

    init(_ index: Int, in world: World) {
        (self.name, self.world) = ("w\(index)", world)
        self.after(0, self.connect)
    }

    /// In milliseconds. Each life has another origin.
    var clock: Int64 { self.scheduler.now / 1_000 + Int64(self.life % 3) * 50_000 }
    var latency: Int { self.scheduler.draw(0...(self.slowNetworks > 0 ? 2_000 : self.latencyMax)) }
    var isBusy: Bool { self.links.contains { !$0.executions.isEmpty } }

    /// An action of a frozen worker waits until that thaws.
    func after(_ milliseconds: Int, _ action: @escaping () -> Void) {
        self.scheduler.after(milliseconds) {
            guard self.thaw <= self.scheduler.now else {
                return self.after(Int((self.thaw - self.scheduler.now) / 1_000), action)
            }
            self.frozenSince = nil
            action()
        }
    }

    // MARK: Connections

    private func connect() {
        guard self.isUp, !self.isLeaving, !self.world.isOver, self.links.allSatisfy(\.isDraining) else { return }
        let link = WorkerLink(from: self, to: self.scheduler.pick(self.world.nodes), in: self.world)
        self.links.append(link)
        var features: [JSONValue] = self.world.hasRetries ? ["order", "retries"] : ["order"]
        if self.world.subject == .tries { features.append(.string(WorkerFrame.keptAnswersFeature)) }
        let hello: JSONValue = [
            "type": "hello", "protocol": 1, "instance": .string("\(self.name).\(self.life)"),
            "slots": .integer(self.slots), "agents": .array(self.world.scenario.contracts),
            "features": .array(features),
            "clock": .integer(Int(self.clock)),
        ]
        link.post(JSON.encode(hello))
    }

    func receive(_ line: [UInt8], _ head: WorkerLink.Head, on link: WorkerLink) {
        guard self.links.contains(where: { $0 === link }) else { return }
        var text: String { String(decoding: line, as: UTF8.self) }
        self.world.note("\(self.name) <- n\(link.node.index) \(text)")
        switch (head.type, head.id) {
        case ("drain", _):
            link.isDraining = true
            self.connect()
            self.closeIfDrained(link)
        case ("error", _): self.world.checks.require(!text.contains("invalid frame"), .results, text)
        case (_, let id?):
            guard let frame = try? JSON.decode(NodeFrame.self, from: line) else { preconditionFailure(text) }
            if case .run(let start) = frame {
                link.executions[id] = self.world.scenario.execution(id, start, on: link, of: self)
            }
            link.executions[id]?.receive(frame, until: head.until)
        default: break
        }
    }

    func closeIfDrained(_ link: WorkerLink) {
        guard link.isDraining, link.executions.isEmpty else { return }
        link.close()
        self.lose(link)
    }

    /// The executions of a connection end with it.
    func lose(_ link: WorkerLink) {
        link.executions = [:]
        guard let index = self.links.firstIndex(where: { $0 === link }) else { return }
        self.links.remove(at: index)
        if self.isLeaving, self.links.isEmpty { self.exit(for: self.scheduler.draw(0...1_000)) }
        self.after(self.scheduler.draw(50...500), self.connect)
    }

    private func exit(for length: Int) {
        for link in self.links { link.executions = [:] }
        (self.links, self.isUp, self.isLeaving) = ([], false, false)
        self.after(length) {
            (self.isUp, self.life) = (true, self.life + 1)
            self.connect()
        }
    }

    // MARK: Faults

    func planFaults(within milliseconds: Int) {
        self.kinds = Fault.allCases.filter { _ in self.scheduler.chance(50) }
        self.ambushes = self.scheduler.draw(0...2)
        for _ in 0..<self.scheduler.draw(0...2) {
            self.scheduler.after(self.scheduler.draw(0...self.scheduler.pick([3_000, milliseconds])), self.inflict)
        }
    }

    /// Some faults hit the worker or its node in the middle of an execution, above all together with a cancel.
    func ambush(_ link: WorkerLink, besideCancel: Bool) {
        self.world.ambush(link.node)
        guard besideCancel ? self.scheduler.chance(60) : self.ambushes > 0 && self.scheduler.chance(20) else { return }
        self.ambushes -= 1
        self.scheduler.after(self.scheduler.draw(0...self.scheduler.pick([0, 60])), self.inflict)
    }

    func strike() { self.inflict(oneOf: Fault.allCases + [.kill]) }

    func kill() { self.inflict(oneOf: [.kill]) }

    private func inflict() { self.inflict(oneOf: self.kinds) }

    private func inflict(oneOf kinds: [Fault]) {
        guard self.isUp, !kinds.isEmpty else { return }
        let scheduler = self.scheduler
        let (fault, length) = (scheduler.pick(kinds), scheduler.draw(100...scheduler.pick([1_000, 3_000, 9_000])))
        self.world.note("! \(fault) \(self.name) for \(length) ms")
        switch fault {
        case .kill, .powerLoss:
            for link in self.links { if fault == .kill { link.close() } else { link.sever() } }
            (self.thaw, self.frozenSince) = (0, nil)
            self.exit(for: length)
        case .disconnect: for link in self.links { link.sever() }
        case .freeze:
            self.frozenSince = self.frozenSince ?? scheduler.now
            self.thaw = max(self.thaw, scheduler.now + 1_000 * Int64(length))
            self.after(length) {}
        case .slowNetwork:
            self.slowNetworks += 1
            scheduler.after(length) { self.slowNetworks -= 1 }
        case .drain: self.after(0, self.drain)
        }
    }

    private func drain() {
        self.isLeaving = !self.links.isEmpty
        for link in self.links {
            link.isDraining = true
            link.post(JSON.encode(WorkerFrame.drain))
            self.closeIfDrained(link)
        }
    }
}
