import MeshCore
import Testing

@testable import MeshServing

struct KeptReplicaTests {
    @Test(
        "every open run keeps a replica of its code, and no old replica outlasts its runs",
        arguments: 0..<32 as Range<UInt64>)
    func rollouts(seed: UInt64) throws {
        var random = RandomSource(seed: seed)
        let releases = try (0..<4).map {
            try deployment("shop", "command: [v\($0)], replicas: {min: \(1 + $0 % 2)}", kind: "Worker")
        }
        var mesh = TestMesh()
        for name in ["n1", "n2"] { mesh.add(name) }
        mesh.survey.keepsReplicas = true
        mesh.deployments = [releases[0]]
        var open: [AgentCode: Int] = [:]
        var retired: Set<Int> = []
        func code(_ replica: Ledger.Replica) -> AgentCode { AgentCode(agent: "order", version: replica.revision) }

        for round in 0..<260 {
            let isCalm = round >= 200
            func happens(oneIn count: Int) -> Bool { !isCalm && Int.random(in: 0..<count, using: &random) == 0 }
            if happens(oneIn: 8) { mesh.deployments = [releases[Int.random(in: 0..<4, using: &random)]] }
            if isCalm || happens(oneIn: 4) { open = [:] }
            var report = NodeReport(boot: 1)
            for replica in mesh.ledger.replicas {
                if replica.isKept == true, !happens(oneIn: 2) { retired.insert(replica.id) }
                report.replicas[replica.id] = .init(code: [code(replica)], isRetired: retired.contains(replica.id))
            }
            for index in 0..<2 { mesh.survey.sites[index].report = happens(oneIn: 8) ? nil : report }
            mesh.survey.openRuns = happens(oneIn: 3) ? nil : open
            // These begin after the count.
            for replica in mesh.ledger.replicas where replica.isReady && !retired.contains(replica.id) {
                if happens(oneIn: 3) { open[code(replica)] = 1 }
            }
            mesh.plan(after: 10)
            try #require(Set(open.keys).isSubset(of: mesh.ledger.replicas.filter(\.isReady).map(code)))
            if !happens(oneIn: 2) { mesh.advance() }
        }
        let last = mesh.deployments[0]
        #expect(mesh.ledger.replicas.map(\.revision) == Array(repeating: last.revision, count: last.scaling.min))
    }
}
