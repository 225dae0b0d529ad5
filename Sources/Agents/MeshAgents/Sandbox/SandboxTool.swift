internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
package import MeshEngine
internal import MeshModels
internal import MeshPlacement
internal import MeshRuns
internal import MeshSandbox
internal import MeshWorkers
internal import MeshWorkspaces

/// A tool that works on the run's files in a sandbox: the built-in `run_code`, or an `exec` tool that has chosen one.
public struct SandboxTool: Sendable {
    static let builtinName = "run_code"
    static let description = """
        Runs a Python or shell program in a sandbox without network, and returns what it prints. The working directory \
        has the user's files. Files there last between calls and are offered to the user; variables and processes do \
        not last.
        """
    static let parameters: JSONValue = [
        "type": "object", "required": ["code"],
        "properties": [
            "code": ["type": "string"],
            "language": ["type": "string", "enum": ["python", "shell"], "description": "The default is python."],
            "timeout": ["type": "number", "description": "In seconds. The default is the most that a call may take."],
            "include_ignored": ["type": "boolean", "description": "Also name the written files that git ignores."],
        ],
    ]

    var sandbox: Sandbox
    /// Nil if the model gives the code.
    let program: ToolProgram?
    /// For the model's code.
    var variables: [String: String] = [:]
    /// The result says if the call has changed an `AGENTS.md`. The output of a program may be parsed, so it never does.
    var watchesGuidance = false

    var description: String {
        self.sandbox.network == nil ? Self.description : Self.description.replacing(" without network", with: "")
    }

    /// The node's environments are for the model's code, and need the node's programs. A program has the paths of its
    /// own definition.
    var confinement: Sandbox {
        self.program == nil && self.sandbox.image == nil ? self.sandbox.withOffered : self.sandbox
    }

    /// The part of the description that depends on the tool's settings.
    func limits(timeout: Duration) -> String {
        let scratch = self.sandbox.scratch.map {
            "These paths are scratch space for builds and caches: \($0.text). They last from call to call unless a result "
                + "says otherwise, and the file tools do not see them. The home directory is /tmp."
        }
        let names = self.variables.keys.sorted().joined(separator: ", ")
        let servers =
            self.sandbox.sharesMemory
            ? "A server such as PostgreSQL ends with its call, so stop it cleanly before then."
            : "PostgreSQL and nginx cannot start unless an admin sets shared_memory for this tool."
        let settings = [
            servers, self.sandbox.network?.summary, names.isEmpty ? nil : "These variables are set: \(names).",
        ]
        let limits =
            (scratch ?? "/tmp is the home directory, and lasts for only one call.")
            + " A call has up to \(Self.text(of: timeout)), \(self.sandbox.memory >> 20) MiB of memory, and "
            + "\(self.sandbox.processes) processes and threads. A call that times out keeps its files and its output. "
            + "Output beyond \((2 * SandboxAnswer.shownBytes) >> 10) KiB is saved in a file that the result names, up to "
            + "\(Sandbox.outputBytesMax >> 20) MiB."
        return ([limits] + settings.compactMap(\.self)).joined(separator: " ")
    }

    func call(
        _ arguments: JSONValue, timeout: Duration, as step: RunStep, in workspace: Workspace, skills: SkillSet?,
        owner: String?, using environment: ToolEnvironment
    ) async throws -> StepResult<String> {
        let network = StepNetwork(of: step, in: workspace)
        let result = try await network.recording {
            try await self.execute(
                arguments, timeout: timeout, as: step, in: workspace, skills: skills, owner: owner,
                guardian: environment.guardian, network: network)
        }
        // The output of a program may be parsed.
        return self.program == nil || network.hasTrouble ? result.map(network.annotating) : result
    }

    private func execute(
        _ arguments: JSONValue, timeout: Duration, as step: RunStep, in workspace: Workspace, skills: SkillSet?,
        owner: String?, guardian: OrphanGuard?, network: StepNetwork
    ) async throws -> StepResult<String> {
        guard let trees = TreeCache.ofNode else { throw AgentError(.toolUnavailable, "a sandbox needs a node") }
        var (job, input) = try self.job(for: arguments, key: step.idempotencyKey)
        let chosen = try self.timeout(for: arguments, upTo: timeout)
        var image: SharedImage?
        if let wanted = self.sandbox.image {
            image = try await trees.image(wanted, for: step, in: workspace, guardian: guardian)
        }
        defer { withExtendedLifetime(image) {} }
        job.image = image?.forJob
        let slot = try await SandboxSlots.take(for: self.confinement, as: step, in: workspace, owner: owner)
        defer { slot.release() }
        let (changed, written) = try await workspace.changeKeepingSecrets { draft in
            let before = draft.base
            let scratch = self.sandbox.scratch?.paths ?? []
            let layer =
                self.sandbox.usesOverlay
                ? try await trees.layer(under: draft.base, excluding: scratch, for: step, in: workspace) : nil
            (job.count, job.disk) = (WorkspaceLimits.count, WorkspaceLimits.bytes)
            // A program that was stopped, or has failed, leaves a tree that can be brought back, unless that is too large.
            let answer = try await trees.withTree(for: draft, over: layer, scratch: scratch) {
                tree -> Result<SandboxAnswer, AgentError> in
                if let skills { try await tree.unpack(skills) }
                job.use(tree, reserve: trees.reserve)
                job.skills = skills != nil
                job.scratch = self.sandbox.scratch?.paths.map(\.text)
                tree.isDirty = true
                let notes = try await self.sandbox.scratch?.enter(&tree) ?? []
                let call = SandboxCall(slot.sandbox, job, timeout: chosen)
                defer { SavedOutput.removeFile(from: tree) }
                let result = try await call.run(input: input, guardian: guardian, journal: network)
                if let limit = result.limit, [.files, .scratch, .disk].contains(limit) {
                    throw call.error(for: limit, printed: result.lastWords)
                }
                try await self.sandbox.scratch?.leave(tree)
                if let error = self.failure(of: call, with: result, in: draft) {
                    // What was built from the dropped changes would look newer than the restored files.
                    try await self.sandbox.scratch?.drop(from: &tree)
                    return .failure(error)
                }
                var answer = SandboxAnswer(result: result, notes: notes)
                if result.limit == .time { answer.notes.insert(Self.timedOut(after: chosen, of: timeout), at: 0) }
                if self.program == nil { answer.explainRenames(in: layer?.content) }
                try await self.keep(&tree, of: call, as: step, in: draft, of: workspace, telling: &answer)
                return .success(answer)
            }.get()
            let guidance = self.watchesGuidance ? try await Guidance.note(on: draft, since: before) : ""
            return (answer: answer, guidance: guidance, git: GitIgnore(of: draft.base, reading: draft.reader))
        }
        var answer = changed.value.answer
        guard self.program == nil else {
            for note in answer.notes { StepActivity.current?.warn(note) }
            return changed.map { _ in answer.textOfProgram }
        }
        if answer.result.limit == .time { StepActivity.current?.warn("the program timed out, and its files are kept") }
        try await answer.note(
            written: written, leavingOut: arguments["include_ignored"] == true ? nil : changed.value.git)
        return changed.map { _ in answer.textOfCode + changed.value.guidance }
    }

    /// Nil if the call's changes are kept.
    private func failure(of call: SandboxCall, with result: SandboxCall.Result, in draft: SnapshotDraft) -> AgentError?
    {
        if let missing = call.missingProgram(in: result) { return missing }
        if let limit = result.limit {
            return limit == .time && self.program == nil ? nil : call.error(for: limit, printed: result.lastWords)
        }
        guard let program = self.program, result.status != 0 else { return nil }
        let status = "the program '\(program.exec.command[0])' exited with status \(result.status) in its sandbox"
        var error = program.failure(.toolFailed, status, lastOutput: ToolSecrets.redact(result.lastWords))
        let system = self.sandbox.image == nil ? "/usr, " : ""
        error.hint = "of the node it has only \(system)its 'directory', the paths in sandbox.read and its 'environment'"
        return error
    }

    /// Stores what the call has left: its files, the mark of its scratch space, and a long output.
    private func keep(
        _ tree: inout WorkTree, of call: SandboxCall, as step: RunStep, in draft: SnapshotDraft,
        of workspace: Workspace,
        telling answer: inout SandboxAnswer
    ) async throws {
        let result = answer.result
        if self.sandbox.scratch != nil {
            let mark = workspace.newScratchMark()
            tree.scratch = ScratchSpace.Kept(
                mark: mark, owner: try await workspace.scratchOwner(), bytes: result.scratchBytes)
            draft.setScratch(mark)
        }
        guard let skipped = try await tree.collect(into: draft) else {
            throw call.error(for: .files, printed: result.lastWords)
        }
        if !skipped.isEmpty { StepActivity.current?.warn("special files or odd names are not kept") }
        if !skipped.isEmpty, self.program == nil {
            let names = skipped.joined(separator: ", ")
            answer.notes.append("not kept: \(names); only files, directories and links with plain names are")
        }
        // A program's last line end is no part of its result.
        let shownBytes = self.program == nil ? 2 * SandboxAnswer.shownBytes : ToolLimits.resultBytesMax + 1
        guard result.outputBytes > shownBytes else { return }
        let name = String(contentDigest(of: Array(step.idempotencyKey.utf8)).prefix(8))
        answer.saved = try await SavedOutput(of: tree, size: result.outputBytes, named: name, in: draft, of: workspace)
        try await tree.restore(try await draft.save(), reading: draft.reader)
    }

    /// A model's choice is cut to the tool's limit, which the result names if it matters.
    private func timeout(for arguments: JSONValue, upTo limit: Duration) throws(AgentError) -> Duration {
        guard self.program == nil, let seconds = arguments["timeout"]?.double else { return limit }
        guard seconds > 0 else {
            throw AgentError(
                .invalidArguments, "'timeout' must be above 0", hint: "leave it out to get \(Self.text(of: limit))")
        }
        return seconds < limit / .seconds(1) ? .seconds(seconds) : limit
    }

    private static func timedOut(after timeout: Duration, of limit: Duration) -> String {
        let advice =
            timeout < limit ? "a call may take up to \(Self.text(of: limit))" : "no call of this tool may take longer"
        return "timed out: the sandbox has stopped the program, which did not finish within \(Self.text(of: timeout)); "
            + "\(advice). Its output so far and its changes to files are kept, and a file may be half written"
    }

    private static func text(of duration: Duration) -> String {
        let seconds = (duration / .milliseconds(1)).rounded() / 1_000
        return (Int(exactly: seconds).map { "\($0)" } ?? "\(seconds)") + (seconds == 1 ? " second" : " seconds")
    }

    private func job(for arguments: JSONValue, key: String) throws(AgentError) -> (Sandbox.Job, input: [UInt8]) {
        if let program = self.program {
            var job = Sandbox.Job(try program.prepared())
            job.environment[ToolProgram.keyVariable] = key
            job.environment["TRACEPARENT"] = StepActivity.current?.traceparent
            return (job, JSON.encode(arguments) + [0x0A])
        }
        // The definition may have replaced the parameters.
        guard let code = arguments["code"]?.string else { throw AgentError(.invalidArguments, "'code' must be a text") }
        var job = Sandbox.Job(
            command: arguments["language"] == "shell" ? ["bash", "/main.sh"] : ["python3", "/main.py"])
        (job.script, job.environment["PYTHONPATH"]) = (job.command[1], job.directory)
        job.environment.merge(self.variables) { _, given in given }
        return (job, Array(code.utf8))
    }
}

extension StepNetwork: NetworkJournal {
    package func noteRefused(_ credential: String, by server: String, status: UInt) async {
        await RefusedCredential.report(credential, by: server, status: status)
    }
}

extension ToolSpec {
    var isSandboxed: Bool { if case .sandboxed = self.action { true } else { false } }
    var hasScratch: Bool { if case .sandboxed(let tool) = self.action { tool.sandbox.scratch != nil } else { false } }
    var hasNetwork: Bool { if case .sandboxed(let tool) = self.action { tool.sandbox.network != nil } else { false } }
    var scratchPaths: [WorkPath] {
        if case .sandboxed(let tool) = self.action { tool.sandbox.scratch?.paths ?? [] } else { [] }
    }
    var needsSandbox: Bool {
        if case .mcp(let server) = self.action { server.sandbox != nil } else { self.isSandboxed }
    }
}
