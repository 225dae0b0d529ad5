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

    @Test(
        "after crashes and drains, an open run gets its old code back, or a warning says why not",
        arguments: 0..<32 as Range<UInt64>)
    func restarts(seed: UInt64) throws {
        var random = RandomSource(seed: seed)
        let releases = try (0..<4).map { try deployment("shop", "command: [v\($0)]", kind: "Worker") }
        var mesh = TestMesh()
        for name in ["n1", "n2"] { mesh.add(name) }
        var open: [AgentCode: Int] = [:]
        var restarted: Set<Int> = []
        /// The files of the first release have been overwritten.
        func code(_ replica: Ledger.Replica) -> AgentCode {
            let isChanged = replica.revision == releases[0].revision && restarted.contains(replica.id)
            return AgentCode(agent: "order", version: isChanged ? "other" : replica.revision)
        }
        func play(_ rounds: Int, draining: Int? = nil) {
            for _ in 0..<rounds {
                var report = NodeReport(boot: 1)
                for replica in mesh.ledger.replicas where replica.isReady {
                    let json = releases.first { $0.revision == replica.revision }?.json
                    report.replicas[replica.id] = .init(
                        code: [code(replica)], isRetired: replica.isKept, definition: json)
                }
                for index in 0..<2 {
                    report.isDraining = index == draining
                    mesh.survey.sites[index].report = report
                }
                mesh.survey.openRuns = open
                mesh.plan(after: 60)
                restarted.formUnion(mesh.ledger.replicas.filter { $0.isStarting && $0.isKept == true }.map(\.id))
                mesh.advance()
            }
        }

        for release in releases {
            mesh.deployments = [release]
            for _ in 0..<6 {
                play(Int.random(in: 1...3, using: &random), draining: Int.random(in: 0..<6, using: &random))
                guard let victim = mesh.ledger.replicas.randomElement(using: &random) else { continue }
                mesh.apply(.release(id: victim.id, failure: "crashed"))
            }
            play(10)
            let missing = Set(open.keys).subtracting(mesh.ledger.replicas.map(code)).map(\.version)
            #expect(missing.allSatisfy { $0 == releases[0].revision })
            #expect(mesh.ledger.earlier(of: release.key).filter { $0.problem != nil }.map(\.revision) == missing)
            #expect(mesh.ledger.replicas.count == 1 + open.count - missing.count)
            #expect(mesh.ledger.started[release.key] == release.revision)
            open[AgentCode(agent: "order", version: release.revision)] = 1
        }
        open = [:]
        play(3)
        #expect(mesh.ledger.replicas.map(\.revision) == [releases[3].revision])
        #expect(mesh.ledger.earlier == [])
    }
}
