import MeshMembership
import Testing

@testable import MeshServing

@Suite struct SpreadingTests {
    /// Both replicas are on n1, and n2 has just returned.
    private func crowded(_ spec: String = "", kind: String = "Worker") throws -> TestMesh {
        var mesh = TestMesh()
        mesh.add("n1", zone: "east")
        mesh.add("n2", zone: "west")
        mesh.deployments = [try deployment("a", "command: [w], replicas: {min: 2, max: 2}" + spec, kind: kind)]
        mesh.survey.sites[1].state = .dead
        mesh.settle()
        #expect(mesh.summary == ["a@n1 ready", "a@n1 ready"])
        mesh.survey.sites[1].state = .alive
        return mesh
    }

    @Test func aWorkerMovesOnlyWhenItsReplacementIsReady() throws {
        var mesh = try self.crowded()
        for _ in 0..<3 { mesh.plan(after: 1) }
        #expect(mesh.summary == ["a@n1 ready", "a@n1 ready", "a@n2 starting"])
        mesh.settle()
        #expect(mesh.summary == ["a@n1 ready", "a@n2 ready"])
    }

    @Test func aNodeOnWhichTheWorkerFailsCostsNoReplica() throws {
        var mesh = try self.crowded()
        mesh.plan()
        mesh.apply(.release(id: try #require(mesh.ledger.replicas.last).id, failure: "boom"))
        for _ in 0..<10 { mesh.plan(after: 60) }
        #expect(mesh.summary == ["a@n1 ready", "a@n1 ready"])
    }

    @Test func aReplicaDoesNotReturnToANodeOnWhichItHasCrashed() throws {
        var mesh = try self.crowded()
        mesh.settle()
        mesh.apply(.release(id: try #require(mesh.ledger.replicas.last).id, failure: "boom"))
        mesh.settle()
        mesh.settle(after: 60)
        #expect(mesh.summary == ["a@n1 ready", "a@n1 ready"])
    }

    @Test func modelsAndWorkersThatPreferTheirNodeStay() throws {
        let preferring = #", prefers: [{weight: 5, when: 'zone == "east"'}]"#
        for var mesh in [try self.crowded(preferring), try self.crowded(kind: "Model")] {
            mesh.settle()
            #expect(mesh.summary == ["a@n1 ready", "a@n1 ready"])
        }
    }
}
