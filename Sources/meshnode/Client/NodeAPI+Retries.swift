internal import MeshAPI
internal import MeshClient
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshServices
internal import MeshSupport

extension NodeAPI {
    func previewRetry(of id: String, from step: String? = nil, acceptsChanges: Bool = false) async throws
        -> (value: RetryPreview, bytes: [UInt8])
    {
        let query = "accept_changes=\(acceptsChanges)" + (step.map { "&from=" + percentEncoded($0) } ?? "")
        return try await self.decoded(RetryPreview.self, NodeAPI.path(ofRun: id) + "/retry?" + query)
    }

    /// What the retry that a run's stall or error suggests would execute again, and the steps to settle in it. Empty if
    /// the node cannot tell.
    func retryAdvice(for run: RunView) async -> [String] {
        if let stall = run.stalled {
            guard let plain = try? await self.previewRetry(of: run.id).value else { return [] }
            let accepting =
                stall.unsettled == nil ? try? await self.previewRetry(of: run.id, acceptsChanges: true).value : nil
            return [plain.text(of: "a retry of \(run.id)"), accepting?.text(of: "with --accept-changes, it")]
                .compactMap(\.self) + plain.settlingLines(for: run.id)
        }
        guard run.rows == nil, run.status == .failed || run.status == .canceled else { return [] }
        // The error may come from a child, so only its hint says which run and step are meant.
        let prefix = "meshnode runs retry "
        let command = run.error?.hint.split(separator: "'").last { $0.hasPrefix(prefix) }
        let words = command?.dropFirst(prefix.count).split(separator: " ", maxSplits: 2).map(String.init) ?? []
        let step = words.count == 3 && words[1] == "--from" ? words[2] : nil
        // The hint of a step to settle names the step's parent run or none, but the command is for the run at the top.
        let isExact = words.count == 1 || step != nil
        let id = isExact ? words[0] : run.id
        guard let preview = try? await self.previewRetry(of: id, from: step).value else { return [] }
        let lines = preview.settlingLines(for: id)
        guard let command else { return lines }
        return [preview.text(of: isExact ? "'\(command)'" : "a retry of \(id)")] + lines
    }
}

extension RetryPreview {
    /// The steps that a person must or may settle in a retry of this run, each with its command.
    ///
    /// - Parameter withFailedOnce: only a person can tell whether such a step has failed before or after its effect.
    func settlingLines(for run: String, atMost limit: Int = 5, withFailedOnce: Bool = false) -> [String] {
        func labeled(_ label: String, _ value: JSONValue?) -> String { value.map { ", \(label) \($0.json)" } ?? "" }
        func commands(_ step: String) -> [String] {
            let (execute, result) = Self.options(settling: step)
            return [
                "  if it has not happened: meshnode runs retry \(run) \(execute)",
                "  if it has happened:     meshnode runs retry \(run) \(result)",
            ]
        }
        var entries: [[String]] = []
        for step in self.unsettled {
            var lines = ["step \(step.step) is unsettled: \(step.reason)"]
            if let input = step.input { lines.append("  input: \(input.json)") }
            for earlier in step.candidates {
                let state = earlier.state == "completed" ? "completed" : "outcome unknown"
                let values = labeled("input", earlier.input) + labeled("result", earlier.result)
                lines.append("  it could be the earlier \(earlier.step): \(state)\(values)")
            }
            entries.append(lines + commands(step.step))
        }
        for step in self.interrupted {
            entries.append(
                ["step \(step) is marked 'once' and was interrupted, so it gets outcome_unknown unless you settle it"]
                    + commands(step))
        }
        for failure in self.replayedFailures {
            entries.append([
                "step \(failure.step) has failed, and a retry only replays that: \(failure.error)",
                "  to execute it again: meshnode runs retry \(run) \(Self.option("--execute", failure.step))",
            ])
        }
        for failure in self.failedOnce where withFailedOnce {
            let option = Self.options(settling: failure.step).result
            entries.append([
                "step \(failure.step) is marked 'once', but has failed and would execute again: \(failure.error)",
                "  if it took effect before that error: meshnode runs retry \(run) \(option)",
            ])
        }
        var lines = entries.prefix(limit).flatMap(\.self)
        if entries.count > limit {
            lines.append("'meshnode runs retry \(run) --dry-run' lists \(counted(entries.count - limit, "more step"))")
        }
        if entries.count > 1 { lines.append("a run is retried once, so give the options of all steps in one command") }
        return lines.map { printable($0) }
    }

    static func options(settling step: String) -> (execute: String, result: String) {
        (self.option("--execute", step), self.option("--result", step + "=JSON"))
    }

    /// For a shell. A step's key may have any characters, also a dash at its start.
    private static func option(_ name: String, _ value: String) -> String {
        // By scalars, since a combining mark after a quote would hide the quote.
        let escaped = value.unicodeScalars.map { $0 == "'" ? #"'\''"# : String($0) }.joined()
        return name + (value.utf8.first == UInt8(ascii: "-") ? "='" : " '") + escaped + "'"
    }

    func text(of subject: String, atMost limit: Int = 20) -> String {
        var parts: [String] = []
        if !self.repeats.isEmpty {
            let count = counted(self.repeats.count, "completed step")
            parts.append("would execute \(count) again: \(StepKey.list(self.repeats, atMost: limit))")
        }
        if !self.repeatsIfChanged.isEmpty {
            let list = StepKey.list(self.repeatsIfChanged, atMost: limit)
            parts.append("may execute these completed steps again if the code has renamed or changed them: \(list)")
        }
        if !self.isComplete {
            parts.append(
                "may repeat steps that cannot be listed, such as those of an expired child or of very many runs")
        }
        if parts.isEmpty { parts = ["would execute no completed step again"] }
        if let keys = self.stayingWrites {
            parts.append(
                "would not know of the network writes of \(StepKey.list(keys, atMost: limit)), which stay in effect")
        }
        return printable(subject + " " + parts.joined(separator: "; it "))
    }
}
