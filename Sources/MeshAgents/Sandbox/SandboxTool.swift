internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshEngine
internal import MeshModels
internal import MeshRuns
internal import MeshWorkers
internal import MeshWorkspaces

/// A tool that works on the run's files in a sandbox: the built-in `run_code`, or an `exec` tool that has chosen one.
public struct SandboxTool: Sendable {
    static let builtinName = "run_code"
    static let description = """
        Runs a Python or shell program in a sandbox without network, and returns what it prints. The working directory \
        has the user's files. Files there last between calls and are offered to the user; variables and processes do \
        not last. Use /tmp for scratch files.
        """
    static let parameters: JSONValue = [
        "type": "object", "required": ["code"],
        "properties": [
            "code": ["type": "string"],
            "language": ["type": "string", "enum": ["python", "shell"], "description": "The default is python."],
        ],
    ]

    /// How much is shown of the start and of the end of a long output.
    private static let shownBytes = 24 << 10

    let sandbox: Sandbox
    /// Nil if the model gives the code.
    let program: ToolProgram?

    /// The node's environments are for the model's code. A program has the paths of its own definition.
    var confinement: Sandbox { self.program == nil ? self.sandbox.withOffered : self.sandbox }

    func call(
        _ arguments: JSONValue, timeout: Duration, as step: RunStep, in workspace: Workspace, skills: SkillSet?,
        owner: String?, using environment: ToolEnvironment
    ) async throws -> StepResult<String> {
        guard let trees = TreeCache.ofNode else { throw AgentError(.toolUnavailable, "a sandbox needs a node") }
        var (job, input) = try self.job(for: arguments, key: step.idempotencyKey)
        let slot = try await SandboxSlots.take(for: self.confinement, as: step, in: workspace, owner: owner)
        defer { slot.release() }
        let (changed, written) = try await workspace.changeKeepingSecrets { draft in
            // A program that was stopped, or has failed, leaves a tree that can be brought back, unless that is too large.
            try await trees.withTree(for: draft) { tree -> Result<(SandboxCall.Result, [String]), AgentError> in
                if let skills { try await tree.unpack(skills) }
                job.use(tree, reserve: trees.reserve)
                job.skills = skills != nil
                tree.isDirty = true
                let call = SandboxCall(slot.sandbox, job, timeout: timeout)
                let result = try await call.run(input: input, guardian: environment.guardian)
                let last = result.errors.isEmpty ? result.output : result.errors
                if let limit = result.limit, limit == .files || limit == .disk {
                    throw call.error(for: limit, printed: last)
                }
                if let limit = result.limit { return .failure(call.error(for: limit, printed: last)) }
                if let program = self.program, result.status != 0 {
                    let status = "the program '\(job.command[0])' exited with status \(result.status) in its sandbox"
                    var error = program.failure(.toolFailed, status, lastOutput: last)
                    error.hint =
                        "of the node it has only /usr, its 'directory', the paths in sandbox.read and its 'environment'"
                    return .failure(error)
                }
                guard let skipped = try await tree.collect(into: draft) else {
                    throw call.error(for: .files, printed: last)
                }
                return .success((result, skipped))
            }.get()
        }
        return changed.map { result, skipped in self.answer(result, written: written, skipped: skipped) }
    }

    private func answer(_ result: SandboxCall.Result, written: [WorkPath], skipped: [String]) -> String {
        if !skipped.isEmpty { StepActivity.current?.warn("special files or odd names are not kept") }
        guard self.program == nil else {
            return ToolLimits.text(
                of: Array(result.output.dropLast(result.output.last == 0x0A ? 1 : 0).prefix(ToolLimits.readBytesMax)))
        }
        let note =
            "not kept: \(skipped.joined(separator: ", ")); only files, directories and links with plain names are"
        return Self.text(of: result, written: written, notes: skipped.isEmpty ? [] : [note])
    }

    private func job(for arguments: JSONValue, key: String) throws(AgentError) -> (Sandbox.Job, input: [UInt8]) {
        if let program = self.program {
            var job = Sandbox.Job(program.prepared())
            job.environment[ToolProgram.keyVariable] = key
            job.environment["TRACEPARENT"] = StepActivity.current?.traceparent
            return (job, JSON.encode(arguments) + [0x0A])
        }
        // The definition may have replaced the parameters.
        guard let code = arguments["code"]?.string else { throw AgentError(.invalidArguments, "'code' must be a text") }
        var job = Sandbox.Job(
            command: arguments["language"] == "shell" ? ["bash", "/main.sh"] : ["python3", "/main.py"])
        (job.script, job.environment["PYTHONPATH"]) = (job.command[1], job.directory)
        return (job, Array(code.utf8))
    }

    /// A traceback is at the end, so a long output loses its middle.
    private static func text(of result: SandboxCall.Result, written: [WorkPath], notes: [String]) -> String {
        var output = Secrets.freshRedactor.redact(result.output)
        var notes = notes
        if case let cut = output.count - 2 * self.shownBytes, cut > 0 {
            output.replaceSubrange(
                self.shownBytes..<self.shownBytes + cut, with: "\n[truncated: \(cut) bytes are left out]\n".utf8)
        }
        let names = written.filter { !$0.isOfGit }.map(\.text)
        if !names.isEmpty {
            let more = names.count > 20 ? " and \(names.count - 20) more" : ""
            notes.insert("written: \(names.prefix(20).joined(separator: ", "))\(more)", at: 0)
        }
        if result.status != 0 { notes.insert("exit status \(result.status)", at: 0) }
        if output.last == 0x0A { output.removeLast() }
        let lines = (output.isEmpty ? [] : [ToolLimits.text(of: output)]) + notes.map { "[\($0)]" }
        return lines.isEmpty ? "[no output]" : lines.joined(separator: "\n")
    }
}

extension ToolSpec {
    var isSandboxed: Bool { if case .sandboxed = self.action { true } else { false } }
    var needsSandbox: Bool {
        if case .mcp(let server) = self.action { server.sandbox != nil } else { self.isSandboxed }
    }
}
