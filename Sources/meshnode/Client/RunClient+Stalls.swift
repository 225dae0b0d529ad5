internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

extension RunClient {
    private static let descendantsMax = 20

    /// Says on standard error when the run, or a child that it waits for, stalls during `body`. It also names an
    /// earlier run of the session that keeps this one from beginning.
    func reportingStalls<Result>(of id: String, _ body: () async throws -> Result) async throws -> Result {
        let reporter = Task {
            var reported = String?.none
            var pause = Duration.seconds(1)
            while true {
                try await Task.sleep(for: pause)
                pause = min(pause * 1.25, .seconds(10))
                let notice: String?
                do { notice = try await self.notice(about: id) } catch { continue }
                if let notice, notice != reported { warn(raw: notice) }
                reported = notice
            }
        }
        defer { reporter.cancel() }
        return try await body()
    }

    /// Throws unless the run has completed. If its error suggests a retry, this first says what that would repeat.
    func requireSuccess(of run: RunView) async throws {
        guard let failure = run.failure else { return }
        let advice = try? await self.ask { await $0.retryAdvice(for: run) }
        for line in advice ?? [] { warn(raw: "[\(line)]") }
        throw failure
    }

    private func notice(about id: String) async throws -> String? {
        var wanted = [id][...]
        for _ in 0...Self.descendantsMax {
            guard let next = wanted.popFirst() else { break }
            let run = try await self.current(next, query: "&steps=\(Self.descendantsMax)")
            if let notice = run.stallNotice {
                let advice = try await self.ask { await $0.retryAdvice(for: run) }
                return ([notice] + advice).joined(separator: "\n  ")
            }
            if next == id, run.status == .pending, let session = run.session,
                let view = await self.state(of: session, agent: run.agent), view.waiting.contains(id),
                let earlier = view.running
            {
                return printable("[the run waits for an earlier run of its session: meshnode runs show \(earlier)]")
            }
            wanted += run.steps.filter { $0.ended == nil }.compactMap(\.child)
        }
        return nil
    }
}

extension RunView {
    /// What differs, and on further lines where, and what resolves it. Nil unless the run is stalled.
    var stallNotice: String? {
        self.stalled.map {
            printable("run \(self.id) of \(self.agent) is stalled: \($0.reason)")
                + self.stallLines.map { "\n  " + $0 }.joined()
        }
    }

    var stallLines: [String] {
        if let stall = self.stalled, !stall.allowsRetry { return [printable(stall.hint ?? "")] }
        if let stall = self.stalled, let step = stall.unsettled?.first {
            let (execute, result) = RetryPreview.options(settling: step)
            let remedy = "settle it: meshnode runs retry \(self.id) \(execute), or \(result); --dry-run shows more"
            return [stall.location.map { "line:     " + $0 }, remedy].compactMap(\.self).map { printable($0) }
        }
        let other =
            self.undoing == true ? "cancel \(self.id), which skips the undo" : "retry \(self.id) [--accept-changes]"
        let stall = self.stalled
        let remedy = stall?.hint.map { $0 + "; then" } ?? self.remedyForChangedCode
        let facts = [("line:     ", stall?.location), ("recorded: ", stall?.recorded), ("now:      ", stall?.asked)]
        let lines = facts.compactMap { name, value in value.map { name + $0 } }
        let caution = "a retry may execute completed steps again; with --dry-run, it only lists them"
        return (lines + (self.undoing == true ? [] : [caution]) + ["\(remedy): meshnode runs \(other)"]).map {
            printable($0)
        }
    }

    /// A command follows it. No other code ever attaches to a run of a deployed version.
    private var remedyForChangedCode: String {
        guard self.deploy != nil else { return "it continues when code that fits attaches; otherwise" }
        let retry = "if the change was a mistake, deploy code that fits, and then retry it"
        return "the run stays on its deployed version; " + (self.undoing == true ? "end it" : retry)
    }
}
