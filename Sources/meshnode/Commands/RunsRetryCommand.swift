internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshEngine
internal import MeshRuns
internal import MeshServices

struct RunsRetryCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "retry", abstract: "Retry failed, canceled or stalled runs, or fork a run from a step.",
        discussion: """
            A retry is a new run that keeps the steps before the one that failed or stalled. That step and all later \
            ones execute again, but a 'once' step that has completed or was interrupted only with --from. \
            In a batch, --from row#N repeats no other completed row. A stalled run ends as canceled. The command \
            prints the new run's id, names the completed steps that it discards, and does not wait. \
            With --dry-run, it only lists the completed steps that would execute again, also those of children. \
            With a filter it retries the failed runs, or those of --stalled or --status canceled.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var selection: RunSelection
    @Option(help: ArgumentHelp("Fork any run: execute this step and all later ones again.", valueName: "STEP"))
    var from: String?
    @Flag(help: "Keep all recorded results although their arguments differ, and execute inserted steps late.")
    var acceptChanges = false
    @Flag(help: "With --from, fork the latest run that continues this one.") var follow = false

    func validate() throws {
        // The parser would keep the last one, and a run can be retried only once.
        guard CommandLine.arguments.count(where: { $0 == "--from" || $0.hasPrefix("--from=") }) < 2 else {
            throw ValidationError("--from names one step; for another one, retry the new run")
        }
        if self.follow, self.from == nil { throw ValidationError("--follow needs --from; other retries always follow") }
        guard self.from == nil || self.selection.id != nil else {
            throw ValidationError("--from needs the id of a run")
        }
    }

    func run() async throws {
        try await self.withNode { node in
            guard var id = self.selection.id else {
                return try await self.selection.perform(
                    .retry, acceptsChanges: self.acceptChanges, at: node, output: self.output)
            }
            if self.follow || self.from == nil { id = try await RunClient(addresses: self.addresses()).current(id).id }
            guard !self.selection.dryRun else {
                let preview = try await node.previewRetry(of: id, from: self.from, acceptsChanges: self.acceptChanges)
                let text = preview.value.text(of: self.from == nil ? "the retry" : "the fork", atMost: .max)
                return try self.output.show(preview.bytes) { printLine(text) }
            }
            let wasStalled = try await node.decoded(RunView.self, NodeAPI.path(ofRun: id)).value.stalled != nil
            var body = ["accept_changes": JSONValue.bool(self.acceptChanges)]
            body["from"] = self.from.map(JSONValue.string)
            let (new, bytes) = try await node.decoded(
                RunView.self, NodeAPI.path(ofRun: id) + "/retry", method: "POST",
                headers: [("Content-Type", "application/json")], body: JSON.encode(body), timeout: .seconds(600))
            try self.output.show(bytes) { printLine(printable(new.id)) }
            if self.output.isText, let keys = new.discards, !keys.isEmpty {
                let list = StepKey.list(keys, atMost: 50)
                warn(raw: printable("[discards \(counted(keys.count, "completed step")): \(list)]"))
            }
            guard self.output.isText,
                let old = try? await node.decoded(RunView.self, NodeAPI.path(ofRun: new.forkedFrom ?? id)).value
            else { return }
            for note in self.notes(old, new, wasStalled: wasStalled) { warn(raw: printable("[\(note)]")) }
        }
    }

    private func notes(_ old: RunView, _ new: RunView, wasStalled: Bool) -> [String] {
        guard new.rows == nil else {
            return ["'meshnode runs watch \(new.id) --output FILE' writes the results of all rows"]
        }
        let copied = new.steps.filter { $0.copied == true }
        let keys = Set(copied.map(\.key))
        let children = copied.count { $0.child != nil || $0.ended == nil }
        let others = old.steps.map(\.key).filter { key in
            !keys.contains(key) && key != WorkerFrame.body && !key.hasPrefix(WorkerFrame.undoPrefix)
                && !key.hasSuffix("~wait") && !key.hasSuffix("/timeout")
        }
        var notes = ["kept \(counted(copied.count - children, "step")) of \(old.id)"]
        if children > 0 { notes.append("retried \(counted(children, "child", "children")) in the same way") }
        if !others.isEmpty {
            notes.append("executes again if the code asks for it: " + StepKey.list(others))
        }
        for step in old.steps where !keys.contains(step.key) {
            notes += (step.writes ?? []).map { "stays in effect: \($0.text)" }
        }
        notes += (new.warnings ?? []).map(\.message).filter { $0.hasPrefix(Retries.writesWarning) }
        let isInterrupted = old.steps.contains { step in
            let hasNoOutcome = step.error.map { $0 == .canceled || $0.has(.outcomeUnknown) } ?? (step.ended == nil)
            return hasNoOutcome && step.child == nil && others.contains(step.key)
        }
        if isInterrupted, self.from == nil {
            notes.append("if an interrupted step is marked 'once', it does not execute again without --from")
        }
        if wasStalled {
            notes.append("a renamed step executes again, and the undo of its earlier execution is dropped")
        }
        if self.from != nil, !wasStalled, !old.status.isFinal {
            notes.append("both runs go on; 'meshnode runs cancel \(old.id)' ends the earlier one")
        }
        if old.continuedAs != nil { notes.append("that run has continued; --follow forks the latest run instead") }
        if self.acceptChanges {
            notes.append("an inserted step executes now, so after the recorded steps that follow it in the code")
        }
        return notes + ["'meshnode runs watch \(new.id)' follows the new run"]
    }
}
