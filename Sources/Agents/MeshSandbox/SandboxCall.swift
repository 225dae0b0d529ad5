package import MeshAPI
internal import MeshModels
internal import MeshSupport
package import MeshWorkers

/// Runs one program in a new sandbox.
package struct SandboxCall: Sendable {
    package enum Limit: String, Decodable, Sendable { case time, memory, output, files, scratch, disk }

    package struct Result: Sendable {
        package var status: Int
        /// The limit that has stopped the program.
        package var limit: Limit?
        /// The last 128 KiB of each stream. For a script, `output` has both.
        package var output: [UInt8]
        package var errors: [UInt8]
        /// The size of all output, which is in a file of the job's tree.
        package var outputBytes: Int
        package var scratchBytes: Int

        package var lastWords: [UInt8] { self.errors.isEmpty ? self.output : self.errors }
    }

    private struct Report: Decodable {
        var status: Int
        var limit: Limit?
        var printed: [Int]
        var outputBytes: Int
        var scratchBytes: Int
        var hasProc: Bool
    }

    package static let refusalPrefix = "the sandbox does not work on this node: "
    /// For starting and ending the sandbox.
    private static let grace = Duration.seconds(60)

    package let sandbox: Sandbox
    private var job: Sandbox.Job
    package let timeout: Duration

    package init(_ sandbox: Sandbox, _ job: Sandbox.Job, timeout: Duration) {
        self.sandbox = sandbox
        self.job = job
        self.timeout = timeout
        self.job.seconds = timeout / .seconds(1)
    }

    /// Throws `toolUnavailable` if the node cannot confine the program. Without a journal, it has no network.
    ///
    /// It ends only when no call of the journal is in flight, and nothing more will be forwarded.
    package func run(input: [UInt8], guardian: OrphanGuard?, journal: (any NetworkJournal)? = nil) async throws
        -> Result
    {
        guard let network = self.sandbox.network, let journal else {
            return try await self.supervise(input: input, guardian: guardian)
        }
        let proxy: SandboxProxy
        do { proxy = try SandboxProxy(network, journal: journal) } catch { throw Self.refusal("\(error)") }
        var call = self
        call.job.network = proxy.plan
        call.job.environment.merge(network.variables) { $1 }
        let result = try await proxy.serve { try await call.supervise(input: input, guardian: guardian) }
        proxy.explainFailedConnections(in: result.lastWords)
        return result
    }

    /// Nil unless the sandbox's image could not start the program.
    package func missingProgram(in result: Result) -> AgentError? {
        guard let image = self.sandbox.image, let program = self.job.command.first, result.status == 1,
            case let prefix = "bwrap: execvp \(program): ".utf8, result.lastWords.starts(with: prefix)
        else { return nil }
        let reason = excerpt(of: result.lastWords.dropFirst(prefix.count).prefix { $0 != 0x0A }, hiding: nil)
        return AgentError(
            .toolUnavailable, "the image \(image.name) cannot start \(program): \(reason)",
            hint: self.job.script == nil
                ? "add the program to the image, or correct the tool's command"
                : "run_code needs bash in the image for shell code, and python3 for Python")
    }

    private func supervise(input: [UInt8], guardian: OrphanGuard?) async throws -> Result {
        let late = AgentError(.toolTimeout, "the sandbox did not end within \(self.timeout + Self.grace)")
        let outcome = try await withTimeout(self.timeout + Self.grace, throwing: late) {
            await SupervisorProcess.run(self.sandbox.confining(self.job), input: input, guardian: guardian)
        }
        try Task.checkCancellation()
        switch outcome {
        case .succeeded(let output): return try Self.result(in: output)
        case .failed(let status, let lastOutput):
            throw Self.refusal(lastOutput.split(separator: 0x0A).last.map { excerpt(of: $0, hiding: nil) } ?? status)
        case .notStarted(let reason): throw Self.refusal(reason)
        }
    }

    private static func refusal(_ reason: String) -> AgentError {
        AgentError(
            .toolUnavailable, Self.refusalPrefix + reason,
            hint: "'meshnode doctor' on the node tells what it needs")
    }

    private static func result(in bytes: [UInt8]) throws -> Result {
        var position = (bytes.firstIndex(of: 0x0A) ?? 0) + 1
        guard let report = try? JSON.decode(Report.self, from: Array(bytes.prefix(position))),
            report.printed.count == 2,
            report.printed.reduce(position, +) == bytes.count
        else { throw Self.refusal("its report is incomplete") }
        Sandbox.hasProc = report.hasProc
        func take(_ count: Int) -> [UInt8] {
            defer { position += count }
            return Array(bytes[position..<position + count])
        }
        return Result(
            status: report.status, limit: report.limit, output: take(report.printed[0]),
            errors: take(report.printed[1]), outputBytes: report.outputBytes, scratchBytes: report.scratchBytes)
    }
}
