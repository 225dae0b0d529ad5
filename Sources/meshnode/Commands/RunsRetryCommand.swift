internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

struct RunsRetryCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "retry", abstract: "Retry failed, canceled or stalled runs, or fork a run from a step.",
        discussion: """
            A retry is a new run that keeps the steps before the one that failed or stalled. That step and later ones \
            execute again if the code asks for them, but a 'once' step that has completed only with --from. A child \
            is resumed when the code calls it. A step that may have taken effect already, such as an interrupted \
            'once' step, is unsettled: settle it with --execute or --result. A child's step is CHILD-STEP/STEP. \
            In a batch, --from row#N repeats no other completed row. A stalled run ends as canceled. The command \
            prints the new run's id, names the completed steps that it discards, and does not wait. A run that waits \
            for a stalled child goes on under its own id, and only the child is retried. With --dry-run, it only \
            lists the steps that would execute again and those to settle, also those of children. \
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
    @Option(help: ArgumentHelp("Settle a step: it shall execute. Repeatable.", valueName: "STEP"))
    var execute: [String] = []
    @Option(help: ArgumentHelp("Settle a step: it has happened with this result. Repeatable.", valueName: "STEP=JSON"))
    var result: [String] = []
    @Flag(help: "Take a step with another visible input for another effect, also in children and later retries.")
    var matchByInput = false

    func validate() throws {
        // The parser would keep the last one, and a run can be retried only once.
        guard CommandLine.arguments.count(where: { $0 == "--from" || $0.hasPrefix("--from=") }) < 2 else {
            throw ValidationError("--from names one step; for another one, retry the new run")
        }
        if self.follow, self.from == nil { throw ValidationError("--follow needs --from; other retries always follow") }
        guard self.from == nil || self.selection.id != nil else {
            throw ValidationError("--from needs the id of a run")
        }
        guard try !self.settlements().isEmpty || self.matchByInput else { return }
        let options = "--execute, --result and --match-by-input"
        guard self.selection.id != nil else { throw ValidationError("\(options) need the id of a run") }
        guard self.from == nil else { throw ValidationError("\(options) do not go with --from") }
        guard !self.selection.dryRun else {
            throw ValidationError("\(options) do not go with --dry-run, which lists the steps to settle")
        }
    }

    /// The request's `settle`.
    func settlements() throws -> [String: JSONValue] {
        let decisions: [(String, JSONValue)] =
            try self.execute.map { ($0, ["execute": true]) } + self.result.map(Self.settlement)
        var settlements: [String: JSONValue] = [:]
        for (step, decision) in decisions {
            guard !step.isEmpty else { throw ValidationError("--execute and --result need the key of a step") }
            guard settlements.updateValue(decision, forKey: step) == nil else {
                throw ValidationError(printable("step \(step) is settled twice; name each step once"))
            }
        }
        return settlements
    }

    /// Both the key and the result may contain `=`, so the key ends at the first one that JSON follows.
    private static func settlement(fromResult text: String) throws -> (String, JSONValue) {
        for index in text.utf8.indices where text.utf8[index] == UInt8(ascii: "=") {
            guard let value = try? JSON.decode(JSONValue.self, from: Array(text.utf8[index...].dropFirst())) else {
                continue
            }
            return (String(decoding: text.utf8[..<index], as: UTF8.self), ["result": value])
        }
        throw ValidationError(
            printable("--result takes STEP=JSON, but no valid JSON follows a '=' in '\(text.prefix(128))'; ")
                + #"a text needs double quotes, as in --result 'pay#0="receipt 7"'"#)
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
                let lines =
                    [text] + preview.value.settlingLines(for: id, atMost: .max, withFailedOnce: self.from == nil)
                return try self.output.show(preview.bytes) { printLine(lines.joined(separator: "\n")) }
            }
            let earlier = try await node.decoded(RunView.self, NodeAPI.path(ofRun: id)).value
            var body = ["accept_changes": JSONValue.bool(self.acceptChanges)]
            body["from"] = self.from.map(JSONValue.string)
            let settlements = try self.settlements()
            if !settlements.isEmpty { body["settle"] = .object(settlements) }
            if self.matchByInput { body["match_by_input"] = .bool(true) }
            let (new, bytes) = try await node.decoded(
                RunView.self, NodeAPI.path(ofRun: id) + "/retry", method: "POST",
                headers: [("Content-Type", "application/json")], body: JSON.encode(body), timeout: .seconds(600))
            try self.output.show(bytes) { printLine(printable(new.id)) }
            if self.output.isText, let keys = new.discards, !keys.isEmpty {
                let list = StepKey.list(keys, atMost: 50)
                warn(raw: printable("[discards \(counted(keys.count, "completed step")): \(list)]"))
            }
            if self.output.isText, new.id == earlier.id {
                let note =
                    "retried its stalled children, and the run goes on; 'meshnode runs watch \(new.id)' follows it"
                return warn(raw: printable("[\(note)]"))
            }
            guard self.output.isText,
                let old = try? await node.decoded(RunView.self, NodeAPI.path(ofRun: new.forkedFrom ?? id)).value
            else { return }
            for note in self.notes(old, new, stall: earlier.stalled) { warn(raw: printable("[\(note)]")) }
        }
    }

    private func notes(_ old: RunView, _ new: RunView, stall: RunStall?) -> [String] {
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
        if children > 0 { notes.append("resumes \(counted(children, "child", "children")) if the code asks for it") }
        let settlements = (try? self.settlements()) ?? [:]
        if case let keys = others.filter({ settlements[$0]?["result"] == nil }), !keys.isEmpty {
            let exception = self.from == nil ? ", unless it is a 'once' step that has completed or is in doubt" : ""
            notes.append("executes again if the code asks for it\(exception): " + StepKey.list(keys))
        }
        for step in old.steps where !keys.contains(step.key) {
            notes += (step.writes ?? []).map { "stays in effect: \($0.text)" }
        }
        notes += (new.warnings ?? []).map(\.message).filter { $0.hasPrefix(Retries.writesWarning) }
        let isInterrupted = old.steps.contains { step in
            let hasNoOutcome = step.error.map { $0 == .canceled || $0.has(.outcomeUnknown) } ?? (step.ended == nil)
            return hasNoOutcome && step.child == nil && others.contains(step.key)
                && settlements[step.key] == nil
        }
        if isInterrupted, self.from == nil {
            notes.append("if an interrupted step is marked 'once', it does not execute again without --execute")
        }
        if let stall, stall.unsettled == nil {
            notes.append("a renamed step executes again, and the undo of its earlier execution is dropped")
        }
        if self.from != nil, stall == nil, !old.status.isFinal {
            notes.append("both runs go on; 'meshnode runs cancel \(old.id)' ends the earlier one")
        }
        if old.continuedAs != nil { notes.append("that run has continued; --follow forks the latest run instead") }
        if self.acceptChanges {
            notes.append("an inserted step executes now, so after the recorded steps that follow it in the code")
        }
        return notes + ["'meshnode runs watch \(new.id)' follows the new run"]
    }
}
