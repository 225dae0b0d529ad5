import MeshCore
import MeshMembership
import Testing

@testable import MeshServing

@Suite struct PlannerTests {
    @Test func replicasFollowLoadAndCoolDownToZero() throws {
        var mesh = TestMesh()
        mesh.add("n1")
        mesh.add("n2")
        mesh.deployments = [try model("a", "replicas: {min: 0, max: 3, target_depth: 2, cooldown: 60s}")]
        mesh.settle()
        #expect(mesh.summary == [])
        mesh.demand("model/a", 100)
        mesh.settle()
        #expect(mesh.summary == ["a@n1 ready", "a@n2 ready", "a@n1 ready"])
        mesh.demand("model/a", 1)
        mesh.settle(after: 59)
        #expect(mesh.summary.count == 3)
        mesh.settle(after: 1)
        #expect(mesh.summary == ["a@n1 ready"])
        // A short request ended ten seconds ago, unseen by any survey.
        mesh.survey.demand["model/a"] = Demand(idleFor: 10_000)
        mesh.settle(after: 65)
        #expect(mesh.summary.count == 1)
        mesh.survey.demand["model/a"] = Demand(idleFor: 60_000)
        mesh.plan(after: 50)
        #expect(mesh.summary == ["a@n1 stopping"])
        mesh.demand("model/a", 1)
        mesh.plan()
        #expect(mesh.summary == ["a@n1 stopping", "a@n1 starting"])
    }

    @Test func placementFollowsRequirementsPreferencesAndDevices() throws {
        var mesh = TestMesh()
        mesh.add("n1", gpus: [80, 24, 24], zone: "east")
        mesh.add("n2", gpus: [80], zone: "west")
        mesh.deployments = [
            try model("a", #"gpu: {memory: 20GiB}, prefers: [{weight: 5, when: 'zone == "west"'}]"#),
            try model("b", "gpu: {memory: 20GiB, count: 2}"),
            try model("c", #"gpu: {memory: 1GiB}, requires: 'zone == "east" && gpu.uuid == "n1-0"'"#),
            try deployment("d", #"command: [w], requires: 'gpu.uuid == "n1-2"'"#, kind: "Worker"),
        ]
        mesh.settle()
        #expect(
            mesh.summary == ["a@n2:gpu.0 ready", "b@n1:gpu.1:gpu.2 ready", "c@n1:gpu.0 ready", "d@n1:gpu.2 ready"])
    }

    @Test func aSplitGPUOffersItsInstancesOneAtATime() throws {
        var mesh = TestMesh()
        let instances = (0..<2).map { Label("gpu.0.mig.\($0).memory.total", "10GiB") }
        mesh.add("n1", gpus: [80], capabilities: instances + [Label("gpu.0.mig", "on")])
        mesh.deployments = [
            try model("a", "gpu: {memory: 1GiB, count: 2}"), try model("b", "gpu: {memory: 8GiB}, replicas: {min: 3}"),
        ]
        mesh.settle()
        #expect(mesh.summary == ["b@n1:gpu.0.mig.0 ready", "b@n1:gpu.0.mig.1 ready"])
        #expect(mesh.obstacles["model/a"]?.reason == "n1: it has 0 suitable GPUs, 2 needed")
    }

    @Test func aModelThatFitsNowhereNamesWhatEachNodeLacks() throws {
        var mesh = TestMesh()
        mesh.add("cpu")
        mesh.add("small", gpus: [8])
        mesh.add("taken", gpus: [24])
        mesh.survey.sites[2].report?.devices[0].free = 4 * gib
        mesh.deployments = [try model("a", "gpu: {memory: 16GiB}")]
        mesh.settle()
        let obstacle = try #require(mesh.obstacles["model/a"])
        #expect(obstacle.isLasting)
        #expect(
            obstacle.reason
                == "taken: 16.0GiB needed on 1 GPU, but gpu.0 has 4.00GiB free of 24.0GiB, with 0B reserved. "
                + "cpu: it has no GPU that NVIDIA's driver or a llama-server in its PATH lists. "
                + "small: its largest GPU has 8.00GiB, 16.0GiB needed")
    }

    @Test func anIdleModelMakesRoomAfterItsResidenceAndDoesNotComeBack() throws {
        var mesh = try self.sharedCard()
        mesh.demand("model/a", 0)
        mesh.demand("model/b", 1)
        mesh.plan(after: 4)
        mesh.fetch()
        mesh.plan()
        #expect(mesh.summary == ["a@n1:gpu.0 ready", "b@n1 starting"])
        #expect(mesh.obstacles["model/b"]?.isLasting == false)
        mesh.plan(after: 1)
        #expect(mesh.summary == ["a@n1:gpu.0 stopping", "b@n1 starting"])
        mesh.settle()
        mesh.demand("model/b", 0)
        mesh.settle(after: 100)
        #expect(mesh.summary == ["b@n1:gpu.0 ready"])
    }

    @Test func twoBusyModelsTakeLongTurns() throws {
        var mesh = try self.sharedCard()
        mesh.demand("model/b", 1)
        var turns: [String] = []
        for _ in 0..<125 {
            mesh.settle(after: 1)
            let ready = mesh.summary.filter { $0.hasSuffix("ready") }
            if turns.last != ready.first { turns += ready }
        }
        #expect(turns.map { $0.prefix(1) } == ["a", "b", "a", "b", "a"])
    }

    @Test func theMinimumIsNeverEvicted() throws {
        var mesh = try self.sharedCard()
        mesh.deployments[0].scaling.min = 1
        mesh.demand("model/b", 1)
        for _ in 0..<3 { mesh.settle(after: 100) }
        #expect(mesh.summary == ["a@n1:gpu.0 ready"])
        #expect(mesh.obstacles["model/b"]?.isLasting == true)
    }

    @Test func failuresBackOffAndMoveToAnotherNode() throws {
        var mesh = TestMesh()
        mesh.add("n1")
        mesh.add("n2")
        mesh.deployments = [try model("a", "replicas: {min: 1}")]
        var (nodes, sawCause): ([String], Bool) = ([], false)
        for _ in 0..<600 {
            mesh.plan(after: 1)
            if let obstacle = mesh.obstacles["model/a"] {
                sawCause = obstacle.isLasting && obstacle.reason.contains("n2: boom")
            }
            for replica in mesh.ledger.replicas {
                nodes.append(replica.node)
                mesh.apply(.release(id: replica.id, failure: "boom"))
            }
        }
        #expect(nodes.prefix(2) == ["n1", "n2"])
        #expect(16...22 ~= nodes.count)
        #expect(sawCause)
        mesh.deployments = [try model("a", "env: {FIXED: yes}")]
        mesh.plan()
        #expect(mesh.summary == ["a@n1 starting"])
    }

    @Test func replicasLeaveDeadRestartedAndDrainedNodes() throws {
        var mesh = TestMesh()
        for name in ["n1", "n2", "n3"] { mesh.add(name, gpus: [24]) }
        mesh.deployments = [try model("a", "gpu: {memory: 20GiB}")]
        mesh.settle()
        mesh.survey.sites[0].state = .dead
        mesh.settle()
        #expect(mesh.summary == ["a@n2:gpu.0 ready"])
        mesh.survey.sites[1].boot = 2
        mesh.plan()
        #expect(mesh.summary == ["a@n2 starting"])
        mesh.settle()
        mesh.survey.sites[1].report?.isDraining = true
        mesh.plan()
        #expect(mesh.summary == ["a@n2:gpu.0 ready", "a@n3 starting"])
        mesh.settle()
        #expect(mesh.summary == ["a@n3:gpu.0 ready"])
        mesh.deployments = []
        mesh.settle()
        #expect(mesh.ledger.replicas.isEmpty && mesh.ledger.started.isEmpty)
    }

    @Test(arguments: [("", 3), ("gpu: {memory: 8GiB},", 2)])
    func aChangeReplacesOneReplicaAtATime(gpu: String, readyMin: Int) throws {
        var mesh = TestMesh()
        mesh.add("n1", gpus: [24])
        mesh.deployments = [try model("a", gpu + "replicas: {min: 3}")]
        mesh.settle()
        mesh.deployments = [try model("a", gpu + "replicas: {min: 3}, env: {NEW: yes}")]
        for _ in 0..<10 {
            mesh.plan(after: 1)
            #expect(mesh.ledger.replicas.count { !$0.isReady && !$0.isUnassigned } <= 1)
            #expect(mesh.ledger.replicas.count(where: \.isStarting) <= 1)
            #expect(mesh.ledger.replicas.count(where: \.isReady) >= readyMin)
            mesh.advance()
        }
        #expect(mesh.ledger.replicas.map(\.revision) == Array(repeating: mesh.deployments[0].revision, count: 3))
    }

    @Test func aWorkerStartsOnceForEachRevisionToRegister() throws {
        var mesh = TestMesh()
        mesh.add("n1")
        for command in ["old", "new"] {
            mesh.deployments = [
                try deployment("w", "command: [\(command)], replicas: {min: 0, cooldown: 5s}", kind: "Worker")
            ]
            mesh.settle()
            #expect(mesh.summary == ["w@n1 ready"])
            mesh.settle(after: 5)
            #expect(mesh.summary == [])
        }
    }

    /// Model `a` is ready and busy on a card that has no room for `b`.
    private func sharedCard() throws -> TestMesh {
        var mesh = TestMesh()
        mesh.add("n1", gpus: [24])
        mesh.deployments = try ["a", "b"].map { try model($0, "gpu: {memory: 16GiB}, replicas: {min: 0}") }
        mesh.demand("model/a", 1)
        mesh.settle()
        return mesh
    }
}
