import MeshAPI
import MeshCore
import MeshMailboxes
import MeshMembership
import Testing

@testable import MeshServing

@Suite struct LedgerTests {
    @Test func theLastReadyReplicaIsNotSpare() {
        var ledger = Ledger()
        let replica = Ledger.Replica(key: "model/a", revision: "1", node: "n0", boot: 1)
        for _ in 1...3 { ledger.apply(.reserve(replica: replica, capacities: []), at: 0) }
        for id in 1...2 { ledger.apply(.ready(id: id), at: 0) }
        for id in 1...2 { ledger.apply(.stopIfSpare(id: id, reason: ""), at: 0) }
        #expect(ledger.replicas.map(\.isStopping) == [true, false, false])
    }

    /// Real supervisors and the real actor, with two planners that act on old copies of the ledger. Engines and nodes
    /// crash, living nodes are declared dead, and commands are lost, late and repeated.
    @Test("neither the ledger nor the processes overbook a device", arguments: 0..<16 as Range<UInt64>)
    func neverOverbooks(seed: UInt64) throws {
        var random = RandomSource(seed: seed)
        var mesh = TestMesh()
        mesh.add("n0", gpus: [24, 16])
        mesh.add("n1", gpus: [24])
        mesh.deployments = try (0..<5).map { number in
            let gpu = "{memory: \(Int.random(in: 5...15, using: &random))GiB, count: \(number == 0 ? 2 : 1)}"
            return try model("m\(number)", "gpu: \(gpu), replicas: {min: 0, max: 2, cooldown: 20s}")
        }
        var supervisors = mesh.survey.sites.map { Supervisor(node: $0.id, boot: 1) }
        var (planners, copies) = ([Planner(), Planner()], [Ledger(), Ledger()])
        var (state, ledger, inTransit) = (ActorState(), Ledger(), [LedgerActor.Command]())
        var starts = 0
        var assigned: Set<Int> = []

        for _ in 0..<1_500 {
            mesh.survey.now += 300
            let node = Int.random(in: 0..<2, using: &random)
            let running = supervisors[node].replicas.filter { !$0.hasEnded }
            switch Int.random(in: 0..<100, using: &random) {
            case 0..<20:
                if Bool.random(using: &random) { copies[node] = ledger }
                let plan = planners[node].plan(mesh.deployments, copies[node], mesh.survey)
                guard !plan.changes.isEmpty else { break }
                inTransit.append(.plan(changes: plan.changes, version: copies[node].version, planner: ""))
            case 20..<55:
                guard let index = inTransit.indices.randomElement(using: &random) else { break }
                let command =
                    Int.random(in: 0..<8, using: &random) == 0 ? inTransit[index] : inTransit.remove(at: index)
                guard Int.random(in: 0..<8, using: &random) > 0 else { break }
                let envelope = Envelope(Message(id: MessageID(using: &random), body: JSON.encode(command)), kind: .ask)
                let answer = try LedgerActor().turn(envelope, path: ActorPath("/l"), at: mesh.survey.now, state: &state)
                ledger = try JSON.decode(Ledger.self, from: answer.reply)
                assigned.formUnion(ledger.replicas.filter { $0.bytes > 0 }.map(\.id))
            case 55..<73:
                let result = supervisors[node].reconcile(ledger) { key in mesh.deployments.first { $0.key == key } }
                starts += result.starts.count
                if !result.reports.isEmpty { inTransit.append(.report(changes: result.reports)) }
            case 73..<88:
                guard let replica = running.randomElement(using: &random) else { break }
                if replica.stopBy == nil, replica.entry.isUnassigned {
                    let bytes = replica.deployment.gpu?.bytes ?? 0
                    replica.request(GPUNeed(least: bytes, wanted: bytes))
                } else {
                    replica.phase = replica.stopBy == nil ? .ready(port: 1) : .ended(failure: nil)
                }
            case 88..<94:
                mesh.demand(
                    "model/m\(Int.random(in: 0..<5, using: &random))", Int.random(in: 0...2, using: &random) * 8)
            case 94..<96: running.randomElement(using: &random)?.phase = .ended(failure: "crashed")
            case 96..<98: mesh.survey.sites[node].state = mesh.survey.sites[node].state == .dead ? .alive : .dead
            case 98: planners[node] = Planner()
            default:
                mesh.survey.sites[node].boot += 1
                mesh.survey.sites[node].state = .alive
                supervisors[node] = Supervisor(node: "n\(node)", boot: mesh.survey.sites[node].boot)
            }
            for (site, supervisor) in zip(mesh.survey.sites, supervisors) {
                for device in site.report?.devices ?? [] {
                    let processes = supervisor.replicas.filter {
                        !$0.hasEnded && $0.entry.devices.contains(device.name)
                    }
                    try #require(ledger.replicas(on: device.name, of: site.id, boot: site.boot).bytes <= device.total)
                    try #require(processes.map(\.entry).bytes <= device.total)
                }
            }
        }
        #expect(starts >= 10)
        #expect(assigned.count >= 3)

        // No reservation is left once the definitions are gone.
        (mesh.ledger, mesh.deployments) = (ledger, [])
        mesh.settle()
        #expect(mesh.ledger.replicas == [])
    }

    @Test func aReservationHoldsUntilItsReplicaIsReleased() {
        var ledger = Ledger()
        func reserve(_ devices: [String]) -> Bool {
            let replica = Ledger.Replica(key: "k", revision: "", node: "n", boot: 1, devices: devices, bytes: 6)
            return ledger.apply(.reserve(replica: replica, capacities: devices.map { _ in 10 }), at: 0)
        }
        #expect([reserve(["a", "a"]), reserve(["a"]), reserve(["b", "a"])] == [false, true, false])
        ledger.apply(.stop(id: 1, reason: ""), at: 0)
        #expect(!reserve(["a"]))
        ledger.apply(.release(id: 1, failure: nil), at: 0)
        #expect(reserve(["b", "a"]))
    }
}
