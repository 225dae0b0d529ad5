import Foundation
import Mesh
import Testing

@Suite("What a run knows of its session and its caller", WithNode(), .serialized, .timeLimit(.minutes(3)))
struct SessionTests {
    private let recalling = FunctionAgent("recalling") { (_: String, run) in
        try await run.history(2).map { "\($0.role) \($0.content.prefix(1))" } + [run.owner ?? "nobody"]
    }

    private func serving<Root: Agent>(_ agent: Root, _ body: (NodeClient) async throws -> Void) async throws {
        let worker = MeshWorker(agents: [agent], nodes: WithNode.nodes, logger: quiet)
        try await WithNode.with(worker, serving: agent.name) { try await body(WithNode.client) }
    }

    private func client(withKey name: String) async throws -> NodeClient {
        let (process, output) = (Process(), Pipe())
        (process.executableURL, process.arguments) = (WithNode.binary, ["apikey", "create", name, "--role", "invoker"])
        (process.environment, process.standardOutput) = (["MESHNODE_DATA": WithNode.directory], output)
        process.standardError = FileHandle.nullDevice
        try process.run()
        try await eventually("the key exists") { !process.isRunning }
        let token = String(decoding: output.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
        let addresses = try JSONDecoder().decode(JSONValue.self, from: Data(WithNode.file("addresses.json").utf8))
        let url = "http://" + (try #require(addresses["http"]?.string)).replacing("http://", with: "")
        return try NodeClient(nodes: Nodes([url], token: token.trimmingCharacters(in: .whitespacesAndNewlines)))
    }

    @Test("a run reads the last exchanges of its owner's session")
    func history() async throws {
        try await self.serving(self.recalling) { client in
            for text in ["a", "b", "c"] { _ = try await client.ask(self.recalling, text, session: "one") }
            let last = try await client.ask(self.recalling, "d", session: "one")
            #expect(last == ["user b", "assistant [", "user c", "assistant [", "nobody"])
            let other = try await self.client(withKey: "ann").ask(self.recalling, "e", session: "one")
            #expect(other == ["ann"])
        }
        let local = try await Place.process.ask(self.recalling, "a")
        #expect(local == ["nobody"])
    }

    @Test("a session keeps the files of its completed runs, also those of replayed steps")
    func files() async throws {
        let executions = Shared(0)
        let noting = FunctionAgent("noting") { (word: String, run) -> [String] in
            executions.change { $0 += 1 }
            try await run.step("note") { _ in
                let notes = try await run.state.text("notes/all") ?? ""
                try run.state.write(notes + word, to: "/state/notes/all")
                try run.state.write([0xFF], to: word)
                try run.state.remove("a")
                return true
            }
            if word == "fail" { try run.state.write("", to: "../outside") }
            // Long enough for the run to be parked.
            if word == "b" { try await run.sleep(for: .seconds(5)) }
            return try await run.state.list() + [run.state.text("notes/all") ?? ""]
        }
        try await self.serving(noting) { client in
            func note(_ word: String, _ session: String) async throws -> [String] {
                try await client.ask(noting, word, session: session)
            }
            let outputs = [try await note("a", "one"), try await note("b", "one"), try await note("c", "two")]
            #expect(outputs == [["notes/all", "a"], ["b", "notes/all", "ab"], ["c", "notes/all", "c"]])
            #expect(executions.value > 3)
            #expect(await code { try await note("fail", "one") } == "invalid_argument")
            let last = try await note("d", "one")
            #expect(last == ["b", "d", "notes/all", "abd"])
        }
        #expect(await code { try await Place.process.ask(noting, "a") } == "unsupported")
    }

    @Test("a session begins with the base that its first run names")
    func base() async throws {
        let appending = FunctionAgent("appending") { (word: String, run) -> String in
            let text = (try await run.state.text("log") ?? "") + word
            try run.state.write(text, to: "log")
            return text
        }
        try await self.serving(appending) { client in
            _ = try await client.ask(appending, "a", session: "warm")
            let command = try WithNode.spawn("files", "base", "logs", "--agent", "appending", "--session", "warm")
            try await eventually("the base is stored") { !command.isRunning }
            try #require(command.terminationStatus == 0)
            let outputs = [
                try await client.ask(appending, "b", session: "asked", base: "logs"),
                try await client.run(appending, "c", session: "run", base: "logs").output,
                try await client.ask(appending, "d", session: "plain"),
            ]
            #expect(outputs == ["ab", "ac", "d"])
            #expect(await code { try await client.ask(appending, "e", session: "plain", base: "logs") } == "conflict")
            #expect(await code { try await client.ask(appending, "e", session: "new", base: "none") } == "not_found")
        }
    }

    @Test("only an approver answers")
    func approvers() async throws {
        let asking = FunctionAgent("asking") { (names: [String], run) in
            try await run.askPerson("Pay?", for: Bool.self, approvers: Approvers(names: names))
        }
        try await self.serving(asking) { _ in
            let bob = try await self.client(withKey: "bob")
            let (refused, allowed) = (try await bob.run(asking, ["boss"]), try await bob.run(asking, ["bob"]))
            for run in [refused, allowed] {
                try await eventually("the run asks") { try await !run.questions.isEmpty }
            }
            #expect(await code { try await refused.resume(with: true) } == "forbidden")
            try await allowed.resume(with: true)
            let output = try await allowed.output
            #expect(output)
            #expect(await code { try await bob.ask(asking, []) } == "invalid_argument")
        }
    }
}
