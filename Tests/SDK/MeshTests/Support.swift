import Foundation
import Logging
import Mesh
import Synchronization
import Testing

/// A value that a test and its agents share.
final class Shared<Value: Sendable>: Sendable {
    private let state: Mutex<Value>

    init(_ value: Value) { self.state = Mutex(value) }

    var value: Value { self.state.withLock { $0 } }

    @discardableResult func change<Result: Sendable>(_ body: (inout Value) -> Result) -> Result {
        self.state.withLock { body(&$0) }
    }
}

func eventually(_ what: String, _ condition: () async throws -> Bool) async throws {
    let deadline = ContinuousClock.now + .seconds(60)
    while try await !condition() {
        try #require(ContinuousClock.now < deadline, "timed out until \(what)")
        try await Task.sleep(for: .milliseconds(10))
    }
}

/// The code of the `AgentError` that `body` throws.
func code<Value>(_ body: () async throws -> Value) async -> String? {
    do { _ = try await body() } catch { return (error as? AgentError)?.code ?? "\(error)" }
    return nil
}

let quiet = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

/// One real node for all tests of a suite, with a worker that serves the sample agents.
struct WithNode: SuiteTrait, TestScoping {
    @TaskLocal static var directory = ""

    static var binary: URL {
        URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent().appendingPathComponent("meshnode")
    }

    static var nodes: Nodes { .data(self.directory) }
    static var client: NodeClient { get throws { try NodeClient(nodes: self.nodes) } }

    static func file(_ name: String) throws -> String {
        try String(contentsOfFile: "\(self.directory)/\(name)", encoding: .utf8)
    }

    /// Starts `meshnode` with the node's data directory.
    static func spawn(_ arguments: String...) throws -> Process {
        let process = Process()
        (process.executableURL, process.arguments) = (self.binary, arguments)
        process.environment = ["MESHNODE_DATA": self.directory]
        (process.standardOutput, process.standardError) = (FileHandle.nullDevice, FileHandle.nullDevice)
        try process.run()
        return process
    }

    /// Runs `body` while the worker runs, once the mesh knows the agent `name`.
    static func with<Value>(_ worker: MeshWorker, serving name: String, _ body: () async throws -> Value) async throws
        -> Value
    {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { do { try await worker.run() } catch is CancellationError {} catch { Issue.record(error) } }
            defer { group.cancelAll() }
            try await eventually("\(name) is registered") { (try? await self.client.agents[name]) != nil }
            return try await body()
        }
    }

    func provideScope(
        for test: Test, testCase: Test.Case?, performing function: @concurrent @Sendable () async throws -> Void
    )
        async throws
    {
        let directory = "/tmp/meshnode-\(UUID().uuidString.prefix(8))"
        try await Self.$directory.withValue(directory) {
            let node = try Self.spawn("start", "--data", directory, "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0")
            defer {
                kill(node.processIdentifier, SIGKILL)
                node.waitUntilExit()
                try? FileManager.default.removeItem(atPath: directory)
            }
            let worker = MeshWorker(agents: samples, actors: [Cart()], nodes: Self.nodes, logger: quiet)
            try await Self.with(worker, serving: Doubler().name) { try await function() }
        }
    }
}

/// Where a test runs its agents. They must behave the same in both places.
enum Place: CaseIterable {
    case process, mesh

    func run<Root: Agent>(_ agent: Root, _ input: Root.Input) async throws -> Run<Root.Output> {
        switch self {
        case .process: try AgentSystem(agents: samples, logger: quiet).run(agent, input)
        case .mesh: try await WithNode.client.run(agent, input)
        }
    }

    func ask<Root: Agent>(_ agent: Root, _ input: Root.Input) async throws -> Root.Output {
        try await self.run(agent, input).output
    }
}
