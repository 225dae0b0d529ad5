import Foundation
import Logging
import Mesh
import ServiceLifecycle
import UnixSignals

/// Streams the value of each operation.
struct Streaming: StreamingAgent {
    struct Values: AsyncSequence, AsyncIteratorProtocol {
        let interpreter: Interpreter
        var operations: ArraySlice<JSONValue>

        func makeAsyncIterator() -> Self { self }

        mutating func next() async throws -> [JSONValue]? {
            guard let operation = self.operations.popFirst() else { return nil }
            return [try await self.interpreter.perform(operation)]
        }
    }

    let name: String
    let program: [JSONValue]

    func execute(_ input: JSONValue, in run: RunContext) -> Values {
        Values(interpreter: Interpreter(run: run, input: input), operations: self.program[...])
    }
}

func define(_ definition: JSONValue) -> any Agent {
    let (name, program) = (definition["name"]?.text ?? "", definition["program"])
    if definition["streams"] == true { return Streaming(name: name, program: program?.array ?? []) }
    var agent = FunctionAgent(name) { (input: JSONValue, run) in
        try await Interpreter(run: run, input: input).execute(program)
    }
    agent.undoesOnFailure = definition["undo_on_failure"] == true
    return agent
}

let environment = ProcessInfo.processInfo.environment
if let plan = environment["PLAN"] {
    let calls = try JSONDecoder().decode(PlannedCalls.self, from: Data(contentsOf: URL(fileURLWithPath: plan)))
    FileHandle.standardOutput.write(try JSONEncoder().encode(await calls.follow()))
    exit(0)
}
if environment["TIMED"] == "client" {
    try await TimedOperations(client: NodeClient()).serve()
    exit(0)
}
let file = try environment["AGENTS"].map { try Data(contentsOf: URL(fileURLWithPath: $0)) }
let definitions = try file.map { try JSONDecoder().decode([JSONValue].self, from: $0) } ?? []
// In Swift, a policy belongs to a worker and not to an agent.
var workers = [MeshWorker.OnNewVersion.replay, .wait].compactMap { policy -> MeshWorker? in
    let own = definitions.filter { $0["on_new_version"]?.string == policy.rawValue }
    return own.first.map { MeshWorker(agents: own.map(define)).versioned($0["version"]?.string, onNewVersion: policy) }
}
if environment["BANK_VERSION"] != nil {
    workers.append(MeshWorker(actors: [SwiftAccount(markers: environment["BANK_MARKERS"] ?? ".")]))
}
if environment["SHOP"] != nil {
    workers.append(
        MeshWorker(
            agents: [Checkout(), browse, insist, hasty, deliver, nag, relay, linger, fickle],
            actors: [Order(), Vault()], virtualActors: [Echo()]))
}

if environment["DESK"] != nil { workers.append(MeshWorker(agents: [survey], actors: [Desk()])) }
if environment["PROBES"] != nil { workers.append(MeshWorker(actors: [Probe()])) }
if environment["TIMED"] == "worker" { workers.append(TimedOperations.worker) }

if ProcessInfo.processInfo.arguments.contains("--check") {
    var status: Int32 = 0
    for worker in workers {
        for check in try await worker.check() {
            guard let stall = check.stalled else { continue }
            print("run \(check.run) of \(check.agent) would stall at \(stall.step ?? ""): \(stall.reason)")
            status = 1
        }
    }
    exit(status)
}
try await ServiceGroup(services: workers, gracefulShutdownSignals: [.sigterm], logger: Logger(label: "worker")).run()
