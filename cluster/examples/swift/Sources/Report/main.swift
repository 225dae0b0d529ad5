import Mesh

struct Tally: VirtualActor {
    static let path = "/tally/{topic}"
    let initialState = 0

    func receive(_ words: Int, context: inout Context) -> Int {
        context.state += words
        return context.state
    }
}

struct Writer: Agent {
    func execute(_ topic: String, in run: RunContext) async throws -> String {
        let draft = try await run.step("draft") { _ in "Notes on \(topic)" }  // not repeated after a crash
        return try await run.step("review") { _ in
            try await Task.sleep(for: .seconds(3))  // stands for a model call
            return draft + ", reviewed"
        }
    }
}

let report = Flow(Writer()).map("count") { $0.split(separator: " ").count }.named("report")

switch CommandLine.arguments.dropFirst().first {
case "worker": try await MeshWorker(agents: [report], actors: [Tally()]).run()
case "client":
    let client = try NodeClient()
    let words = try await client.ask(report, "tides")
    print(try await client.actor(Tally.self, "tides").ask(words), "words")
default:
    let words = try await AgentSystem().ask(report, "tides")
    let actors = try VirtualActorRegistry(system: ActorSystem(), actors: [Tally()])
    print(try await actors.actor(Tally.self, "tides").ask(words), "words")
}
