internal import MeshAPI
internal import MeshModels
internal import MeshSupport
internal import MeshWorkers
internal import MeshWorkspaces

/// Runs one program in a new sandbox.
struct SandboxCall: Sendable {
    enum Limit: String, Decodable { case time, memory, output, files, scratch, disk }

    struct Result: Sendable {
        var status: Int
        /// The limit that has stopped the program.
        var limit: Limit?
        /// The last 128 KiB of each stream. For a script, `output` has both.
        var output: [UInt8]
        var errors: [UInt8]
        /// The size of all output, which is in a file of the job's tree.
        var outputBytes: Int
        var scratchBytes: Int

        var lastWords: [UInt8] { self.errors.isEmpty ? self.output : self.errors }
    }

    private struct Report: Decodable {
        var status: Int
        var limit: Limit?
        var printed: [Int]
        var outputBytes: Int
        var scratchBytes: Int
        var hasProc: Bool
    }

    private static let reportBytesMax = 1 << 20
    /// For starting and ending the sandbox.
    private static let grace = Duration.seconds(60)

    private let sandbox: Sandbox
    private var job: Sandbox.Job
    private let timeout: Duration

    init(_ sandbox: Sandbox, _ job: Sandbox.Job, timeout: Duration) {
        self.sandbox = sandbox
        self.job = job
        self.timeout = timeout
        self.job.seconds = timeout / .seconds(1)
    }

    /// Throws `toolUnavailable` if the node cannot confine the program.
    func run(input: [UInt8], guardian: OrphanGuard?) async throws -> Result {
        let late = AgentError(.toolTimeout, "the sandbox did not end within \(self.timeout + Self.grace)")
        let outcome = try await withTimeout(self.timeout + Self.grace, throwing: late) {
            await ProgramRun.run(
                self.sandbox.supervisor(of: self.job), input: input, outputBytesMax: Self.reportBytesMax,
                guardian: guardian)
        }
        try Task.checkCancellation()
        switch outcome {
        case .succeeded(let output): return try Self.result(in: output)
        case .failed(let status, let lastOutput):
            throw Self.refusal(lastOutput.split(separator: 0x0A).last.map { excerpt(of: $0, hiding: nil) } ?? status)
        case .notStarted(let reason): throw Self.refusal(reason)
        }
    }

    /// Why the program was stopped. `printed` is the end of what it has said.
    func error(for limit: Limit, printed: [UInt8]) -> AgentError {
        let reason =
            switch limit {
            case .time: "it did not finish within \(self.timeout)"
            case .memory: "its processes and files needed more than \(self.sandbox.memory >> 20) MiB of memory"
            case .output: "it printed more than \(Sandbox.outputBytesMax >> 20) MiB"
            case .files: "the workspace had more than \(Manifest.limits)"
            case .scratch: "its scratch space had more than \(ScratchSpace.bytesMax >> 30) GiB"
            case .disk: "the node's disk was running out of space"
            }
        let last = String(decoding: ToolSecrets.redact(printed).suffix(1_024), as: UTF8.self)
        return AgentError(
            limit == .time ? .toolTimeout : .toolFailed,
            "the sandbox has stopped the program, and dropped its changes to files: \(reason)"
                + (last.isEmpty ? "" : ". Its output ends with: \(last)"))
    }

    private static func refusal(_ reason: String) -> AgentError {
        AgentError(
            .toolUnavailable, "the sandbox does not work on this node: \(reason)",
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
