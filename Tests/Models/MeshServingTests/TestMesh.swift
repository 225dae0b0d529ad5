import MeshAPI
import MeshCapabilities
import MeshCore
import MeshDocuments
import MeshMembership
import MeshPlacement
import Testing

@testable import MeshServing

let gib = 1 << 30

/// `spec` is the inside of a YAML flow mapping.
func deployment(_ name: String, _ spec: String, kind: String = "Model") throws -> Deployment {
    let text = "{apiVersion: meshnode/v1, kind: \(kind), metadata: {name: \(name)}, spec: {\(spec)}}"
    return try #require(Deployment(try DefinitionReader.read(Array(text.utf8), kinds: ServingDefinitions.readers)[0]))
}

func model(_ name: String, _ spec: String) throws -> Deployment { try deployment(name, "command: [engine], " + spec) }

/// A planner and a ledger in virtual time. Replicas become ready and end only when a test says so.
struct TestMesh {
    var planner = Planner()
    var ledger = Ledger()
    var survey = Survey(now: 1_000_000, sites: [])
    var deployments: [Deployment] = []
    private(set) var obstacles: [String: Obstacle] = [:]

    /// `gpus` has the size of each device in GiB.
    mutating func add(_ name: String, gpus: [Int] = [], zone: String = "", capabilities: [Label] = []) {
        let labels =
            gpus.enumerated().flatMap {
                [Label("gpu.\($0).memory.total", "\($1)GiB"), Label("gpu.\($0).uuid", "\(name)-\($0)")]
            }
            + capabilities
        self.survey.sites.append(
            Survey.Site(
                id: name, boot: 1, facts: MemberFacts(name: name, zone: zone, capabilities: labels),
                report: NodeReport(boot: 1, devices: GPUDevice.all(in: labels))))
    }

    mutating func demand(_ key: String, _ depth: Int) { self.survey.demand[key] = Demand(depth: depth) }

    mutating func plan(after seconds: UInt64 = 0) {
        self.survey.now += seconds * 1000
        let plan = self.planner.plan(self.deployments, self.ledger, self.survey)
        for change in plan.changes { self.apply(change) }
        self.obstacles = plan.obstacles
    }

    mutating func apply(_ change: Ledger.Change) { self.ledger.apply(change, at: self.survey.now) }

    /// Downloads end. Replicas report `need`, or else the size in their definition.
    mutating func fetch(need: GPUNeed? = nil) {
        for replica in self.ledger.replicas {
            let bytes = self.deployments.first { $0.key == replica.key }?.gpu?.bytes ?? 0
            self.apply(.need(id: replica.id, need: need ?? GPUNeed(least: bytes, wanted: bytes)))
        }
    }

    /// Downloads end, starting replicas that have their devices become ready, and stopping ones end.
    mutating func advance(need: GPUNeed? = nil) {
        self.fetch(need: need)
        for replica in self.ledger.replicas {
            self.apply(replica.isStopping ? .release(id: replica.id, failure: nil) : .ready(id: replica.id))
            // A worker's replica is replaced only once its node has reported which code it serves.
            guard let site = self.survey.sites.firstIndex(where: { $0.id == replica.node }) else { continue }
            self.survey.sites[site].report?.replicas[replica.id] = NodeReport.Activity()
        }
    }

    /// Plans and advances until nothing changes.
    mutating func settle(after seconds: UInt64 = 0, need: GPUNeed? = nil) {
        self.survey.now += seconds * 1000
        for _ in 0..<50 {
            let version = self.ledger.version
            self.plan()
            self.advance(need: need)
            if self.ledger.version == version { return }
        }
        Issue.record("the plan does not settle: \(self.summary)")
    }

    /// Such as `a@n1:gpu.0 ready`.
    var summary: [String] {
        self.ledger.replicas.map { replica in
            let state = replica.isStopping ? "stopping" : replica.isReady ? "ready" : "starting"
            let place = ([replica.node] + replica.devices).joined(separator: ":")
            return "\(ActorDefinition.name(inKey: replica.key))@\(place) \(state)"
        }
    }
}
