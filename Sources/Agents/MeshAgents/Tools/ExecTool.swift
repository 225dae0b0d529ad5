internal import MeshAPI
internal import MeshDocuments
internal import MeshJournal
internal import MeshKnowledge
internal import MeshMembership
package import MeshModels
internal import MeshPlacement
internal import MeshRuns
package import MeshWorkers

/// A tool that runs a program once per call: the arguments on its standard input, the result on its standard output.
struct ExecTool: ExternalTool {
    let program: ToolProgram

    var exec: ActorDefinition.Exec { self.program.exec }

    init(_ fields: FieldReader) throws {
        self.program = try ToolProgram(fields)
    }

    func call(
        _ arguments: JSONValue, idempotencyKey: String, timeout: Duration, using environment: ToolEnvironment
    ) async throws -> String {
        let subject = "the program '\(self.exec.command[0])'"
        try await self.program.checkKeepsSecrets(arguments)
        return try await ToolLimits.run(subject, within: timeout) {
            var exec = try self.program.prepared()
            exec.environment.append(Label(ToolProgram.keyVariable, idempotencyKey))
            if let trace = StepActivity.current?.traceparent { exec.environment.append(Label("TRACEPARENT", trace)) }
            try await environment.programs.acquire()
            let outcome = await ProgramRun.run(
                exec, input: JSON.encode(arguments) + [UInt8(ascii: "\n")],
                outputBytesMax: ToolLimits.readBytesMax,
                guardian: environment.guardian)
            await environment.programs.release()
            var output = try self.program.output(of: outcome, subject: subject, owner: "tool")
            if output.last == UInt8(ascii: "\n") { output.removeLast() }
            return ToolLimits.text(of: output)
        }
    }
}

extension ToolProgram {
    /// Runs the commands that print models' tokens.
    package static func runner(guardian: OrphanGuard?) -> Runner {
        { program, subject in
            let outcome = await ProgramRun.run(
                try program.prepared(), input: [], outputBytesMax: ToolLimits.readBytesMax, guardian: guardian)
            return try program.output(of: outcome, subject: subject, owner: "token")
        }
    }

    fileprivate func output(of outcome: ProgramRun.Outcome, subject: String, owner: String) throws -> [UInt8] {
        try Task.checkCancellation()
        switch outcome {
        case .succeeded(let output): return output
        case .failed(let status, let lastOutput):
            // A command may print its token, and fail afterwards.
            let words =
                owner == "token" ? lastOutput.split { $0 <= 0x20 }.map { String(decoding: $0, as: UTF8.self) } : []
            let shown = Redactor(words.filter { $0.count >= 20 && Credentials.isToken($0) }).redact(lastOutput)
            throw self.failure(.toolFailed, "\(subject) \(status)", lastOutput: ToolSecrets.redact(shown), owner: owner)
                .withUnknownOutcome(if: owner == "tool" && status.hasPrefix("was killed"))
        case .notStarted(let reason):
            throw AgentError(
                .toolUnavailable, "\(subject) cannot be started: \(reason)",
                hint: "check the \(owner)'s command and directory on every node that may run the agent")
        }
    }
}
