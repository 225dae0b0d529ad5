import Foundation
import MeshAPI
import MeshAgents
import MeshModels
import NIOHTTP1
import Testing

@Suite(.timeLimit(.minutes(1))) final class ExternalToolTests: Sendable {
    private static let client = ModelClient(connectionsMax: 16)
    private static let marker = "\n[truncated: the result exceeds 64 KiB]"

    private let environment = ToolEnvironment(http: ExternalToolTests.client.http, guardian: nil, programsMax: 1)
    private let directory = FileManager.default.temporaryDirectory.path + "/tools-\(UUID())"

    init() throws {
        // As in the daemon: a program may exit without reading its input.
        signal(SIGPIPE, SIG_IGN)
        try FileManager.default.createDirectory(atPath: self.directory, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: self.directory) }

    private func call(_ fields: String, _ arguments: JSONValue = ["x": 1], timeout: Duration = .seconds(50))
        async throws -> String
    {
        let action = try AgentReaderTests.read("tools: [{name: t, \(fields)}]").spec.tools[0].action
        guard case .external(let tool) = action else { throw AgentError("test", "not an external tool") }
        return try await tool.call(arguments, idempotencyKey: "run/0", timeout: timeout, using: self.environment)
    }

    private func shell(_ script: String, _ arguments: JSONValue = ["x": 1], timeout: Duration = .seconds(50))
        async throws -> String
    {
        let command = JSONValue.array(["sh", "-c", .string(script)]).json
        return try await self.call(
            "type: exec, command: \(command), directory: \(self.directory), environment: {MODE: 010}", arguments,
            timeout: timeout)
    }

    /// The process id that a script has written to the file `pid`.
    private func child() async throws -> String {
        let read = { (try? String(contentsOfFile: self.directory + "/pid", encoding: .utf8)) ?? "" }
        try await LoopbackServer.until { read().hasSuffix("\n") }
        return String(read().dropLast())
    }

    /// A zombie has no executable.
    private func isRunning(_ pid: String) -> Bool { FileManager.default.fileExists(atPath: "/proc/\(pid)/exe") }

    @Test("a webhook gets the arguments, its headers and keys, and its secret does not come back")
    func webhook() async throws {
        try "s3cret-key".write(toFile: self.directory + "/key", atomically: true, encoding: .utf8)
        try await LoopbackServer.run([.response(201, "got s3cret-key"), .response(500, "no s3cret-key")]) { server in
            let fields =
                "type: webhook, url: '\(server.url)/a?b=c', headers: {X-Team: 7}, api_key_file: \(self.directory)/key"
            let result = try await self.call(fields)
            #expect(result == "got [redacted]")
            let request = server.requests[0]
            #expect(request.uri == "/a?b=c" && request.body == ["x": 1] && request.headers["x-team"] == ["7"])
            #expect(
                request.headers["idempotency-key"] == ["run/0"]
                    && request.headers["authorization"] == ["Bearer s3cret-key"])
            let error = await #expect(throws: AgentError.self) {
                try await self.call(fields + ", api_key_header: X-Key")
            }
            #expect(error?.code == "tool_failed" && error?.message.hasSuffix("HTTP 500: no [redacted]") == true)
            #expect(server.requests[1].headers["x-key"] == ["s3cret-key"])
        }
    }

    @Test("a long result is cut between characters, and a silent webhook times out")
    func webhookLimits() async throws {
        try await LoopbackServer.run([[.head(200), .send(String(repeating: "€", count: 99_999))], []]) { server in
            let fields = "type: webhook, url: '\(server.url)'"
            let isCut = try await self.call(fields) == String(repeating: "€", count: 65536 / 3) + Self.marker
            #expect(isCut)
            let error = await #expect(throws: AgentError.self) {
                try await self.call(fields, timeout: .milliseconds(200))
            }
            #expect(error?.code == "tool_timeout")
        }
    }

    @Test("a program gets its arguments, key, variables and directory")
    func program() async throws {
        let result = try await self.shell("cat; echo $MESHNODE_IDEMPOTENCY_KEY $MODE; touch here")
        #expect(result == "{\"x\":1}\nrun/0 010" && FileManager.default.fileExists(atPath: self.directory + "/here"))
    }

    @Test("a program may ignore a large input and write a large output")
    func programOutput() async throws {
        let result = try await self.shell(
            "head -c 999999 /dev/zero | tr '\\0' x", ["x": .string(String(repeating: "y", count: 150_000))])
        let isCut = result == String(repeating: "x", count: 65536) + Self.marker
        #expect(isCut)
    }

    @Test("a failure names the status and the end of standard error")
    func programFailure() async throws {
        let failed = await #expect(throws: AgentError.self) { try await self.shell("echo broken >&2; exit 3") }
        #expect(failed == AgentError("tool_failed", "the program 'sh' exited with status 3: broken"))
        let missing = await #expect(throws: AgentError.self) {
            try await self.call("type: exec, command: [./no-such-program], directory: \(self.directory)")
        }
        #expect(missing?.code == "tool_unavailable" && missing?.message.contains("not found") == true)
    }

    @Test("a program may close its output early, and what it leaves behind is killed")
    func leftovers() async throws {
        #expect(try await self.shell("echo a; exec >&- 2>&-; sleep 0.2; exit 0") == "a")
        #expect(try await self.shell("sleep 100 & echo $! > pid; echo b") == "b")
        let pid = try await self.child()
        try await LoopbackServer.until { !self.isRunning(pid) }
    }

    @Test("a call waits for a free slot within its timeout, and cancellation kills the group and frees the slot")
    func slots() async throws {
        let first = Task { try await self.shell("sleep 100 & echo $! > pid; wait") }
        let pid = try await self.child()
        let error = await #expect(throws: AgentError.self) {
            try await self.shell("touch ran", timeout: .milliseconds(200))
        }
        #expect(error?.code == "tool_timeout" && !FileManager.default.fileExists(atPath: self.directory + "/ran"))
        #expect(self.isRunning(pid))
        let queued = (0..<20).map { number in Task { try await self.shell("echo \(number)") } }
        first.cancel()
        await #expect(throws: CancellationError.self) { try await first.value }
        try await LoopbackServer.until { !self.isRunning(pid) }
        for (number, task) in queued.enumerated() { #expect(try await task.value == "\(number)") }
    }

    @Test("a program that ignores SIGTERM still ends at its timeout")
    func programTimeout() async throws {
        let error = await #expect(throws: AgentError.self) {
            try await self.shell("trap '' TERM; sleep 100", timeout: .milliseconds(300))
        }
        #expect(error?.code == "tool_timeout")
    }
}
