internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshGateway
internal import MeshSupport

/// The requests of one deploy or rollback. Each can be repeated, so they go on when a node fails.
struct ProjectClient {
    private struct Outcome: Encodable {
        var project: String
        var version: String
        var changed: Bool
    }

    private static let outageMax = Duration.seconds(60)
    /// Longer than an installation and a worker's default `start_timeout` together.
    private static let waitMax = Duration.seconds(45 * 60)

    private let project: String
    private let output: OutputOptions
    private var nodes: [NodeAPI]
    private var hasAnswered = false

    init(of project: String, for command: some ClientCommand) throws {
        self.project = project
        self.output = command.output
        self.nodes = try command.addresses().map { NodeAPI($0, silenceMax: nil) }
    }

    var path: String { "/v1/projects/" + percentEncoded(self.project) }

    /// Progress goes to standard error, so that standard output has only the result.
    func say(_ text: String) { warn(raw: printable(text)) }

    mutating func post<Answer: Decodable>(_ action: String, _ body: some Encodable) async throws -> Answer {
        let bytes = try await self.send("POST", self.path + "/" + action, JSON.encode(body), timeout: .seconds(45))
        return try self.nodes[0].decode(Answer.self, from: bytes)
    }

    mutating func put(_ path: String, _ bytes: [UInt8]) async throws {
        _ = try await self.send("PUT", path, bytes, timeout: .seconds(600))
    }

    /// Returns once the version is the current one, and prints that.
    mutating func complete(_ change: ProjectSwitch) async throws {
        let deadline = ContinuousClock.now + Self.waitMax
        var said: Set<String> = []
        while .now < deadline {
            let progress: SwitchProgress
            do { progress = try await self.post("switch", change) } catch var failure as CommandFailure {
                failure.hint =
                    "'meshnode deploys \(self.project)' shows whether \(change.version) is the current version"
                throw failure
            }
            // A worker's last lines of output arrive as one.
            let lines = progress.lines.flatMap { $0.replacing(" | ", with: "\n").split(separator: "\n") }
            for line in lines where said.insert(String(line)).inserted || progress.state == .failed {
                self.say("  \(line)")
            }
            switch progress.state {
            case .waiting: try await Task.sleep(for: .milliseconds(150))
            case .failed: throw CommandFailure(await self.failureText(of: change))
            case .switched, .unchanged:
                for warning in progress.warnings { warn(printable(warning)) }
                let isChanged = progress.state == .switched
                return try self.output.show(Outcome(project: self.project, version: change.version, changed: isChanged))
                {
                    printLine("\(self.project) \(isChanged ? "now runs" : "is unchanged at") version \(change.version)")
                }
            }
        }
        let text = await self.failureText(of: change)
        throw CommandFailure("\(change.version) did not start within 45 minutes; \(text)", status: .timedOut)
    }

    /// It asks what runs now, since the project may be new or removed, or another deploy may have switched it.
    private func failureText(of change: ProjectSwitch) async -> String {
        let text = "\(self.project) was not switched to \(change.version)"
        guard let list = try? await self.nodes[0].decoded(DeploysCommand.List.self, "/v1/deploys", timeout: .seconds(5))
        else { return text }
        let current = list.value.deploys.first { $0.project == self.project && $0.state == .current }
        return text + (current.map { ", and runs version \($0.version)" } ?? ", and is not deployed")
    }

    private mutating func send(_ method: String, _ path: String, _ body: [UInt8], timeout: Duration) async throws
        -> [UInt8]
    {
        let deadline = ContinuousClock.now + Self.outageMax
        var tries = 0
        while true {
            do {
                let answer = try await self.nodes[0].request(method, path, body: body, timeout: timeout)
                self.hasAnswered = true
                return answer.body
            } catch let failure as CommandFailure {
                tries += 1
                if failure.code != nil { self.hasAnswered = true }
                let isTemporary = failure.isAbsence || failure.isLost || failure.code == .unavailable
                guard isTemporary, .now < deadline, self.hasAnswered || tries < self.nodes.count else { throw failure }
                if tries == 1 { self.say("  \(failure.message); trying again") }
                self.nodes.append(self.nodes.removeFirst())
                try await Task.sleep(for: .milliseconds(300))
            }
        }
    }
}
