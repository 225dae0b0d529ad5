internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshEngine
internal import MeshJournal
internal import MeshServices
internal import MeshSupport

/// The runs that `cancel`, `retry` or `delete` change: one by its id, or all that match a filter.
struct RunSelection: ParsableArguments {
    enum Action: String {
        case cancel, retry, delete

        var participle: String {
            switch self {
            case .cancel: "canceled"
            case .retry: "retried"
            case .delete: "deleted"
            }
        }

        /// The runs that it applies to.
        var subject: String {
            switch self {
            case .cancel: "open"
            case .retry: "failed"
            case .delete: "ended"
            }
        }
    }

    private struct Progress: Decodable {
        var done: Int
        var total: Int
    }

    private struct Outcome: Decodable {
        struct Failure: Decodable {
            var run: String
            var error: JSONValue
        }

        var count: Int
        var failed: Int?
        var errors: [Failure]?
        var undoing: Int?
        var discarding: Int?
        var discards: [String: [String]]?
        var preview: RetryPreview?
        var unsettled: [String]?
    }

    private static let dryRunTimeout = Duration.seconds(120)

    @Argument(help: "The id of a run, or its first 8 or more characters. Without it, give a filter.") var id: String?
    @OptionGroup(title: "Filter") var filter: RunFilterOptions
    @Flag(help: "Count the runs that match the filter, and change nothing.") var dryRun = false

    func validate() throws {
        _ = try self.id.map(runID)
        let parameters = self.filter.parameters
        guard self.id == nil else {
            guard parameters.isEmpty else { throw ValidationError("the id of a run does not go with a filter") }
            return
        }
        guard !parameters.isEmpty else {
            throw ValidationError("give the id of a run, or at least one filter such as --agent or --label")
        }
        // An unset shell variable must not widen the selection.
        if let empty = parameters.first(where: { $0.value.allSatisfy(\.isWhitespace) }) {
            throw ValidationError("--\(empty.name == "q" ? "search" : empty.name) is empty; give it a value")
        }
    }

    /// Only a retry has a dry run of one run.
    func refuseDryRunOfOne() throws {
        if self.id != nil, self.dryRun { throw ValidationError("the id of a run does not go with --dry-run") }
    }

    /// Changes all runs that match, with progress on standard error. Throws if some could not be changed.
    func perform(_ action: Action, acceptsChanges: Bool = false, at node: NodeAPI, output: OutputOptions) async throws {
        let flags = (self.dryRun ? ["dry_run"] : []) + (acceptsChanges ? ["accept_changes"] : [])
        let path = self.filter.path("/v1/runs/\(action.rawValue)", flags.map { ($0, "true") })
        let json =
            if self.dryRun {
                try await node.request("POST", path, timeout: Self.dryRunTimeout).body
            } else { try await Self.follow(path, action, at: node) }
        let outcome = try JSON.decode(Outcome.self, from: json)
        let failed = outcome.failed ?? 0
        try output.show(json) {
            printLine("\(counted(outcome.count, "run")) \(self.dryRun ? "would be " : "")\(action.participle)")
            if let preview = outcome.preview { warn(raw: preview.text(of: "Retrying them", atMost: .max)) }
            if let runs = outcome.unsettled {
                let advice = "These runs have steps to settle, which 'meshnode runs retry RUN --dry-run' lists: "
                warn(raw: printable(advice + runs.joined(separator: ", ")))
            }
            if outcome.count + failed == 0 {
                warn(raw: "No \(action.subject) run matches; 'meshnode runs list' takes the same filter.")
                if action == .retry {
                    warn(
                        raw:
                            "Others need --stalled or --status canceled; add --dry-run to see which steps would execute again. "
                            + "A run is retried once, and a child with its parent."
                    )
                }
            }
            if let undoing = outcome.undoing, undoing > 0 {
                warn(raw: "Still undoing steps: \(counted(undoing, "run")); 'meshnode runs list' shows which.")
            }
            if let count = outcome.discarding {
                warn(raw: "Completed steps were discarded by \(counted(count, "retry", "retries")), such as:")
            }
            for (run, keys) in (outcome.discards ?? [:]).sorted(by: { $0.key < $1.key }) {
                warn(raw: printable("\(run): \(StepKey.list(keys))"))
            }
            for failure in outcome.errors ?? [] {
                warn(raw: printable("\(failure.run): \((failure.error["message"] ?? failure.error).text)"))
            }
        }
        guard failed == 0 else {
            throw CommandFailure(
                "\(counted(failed, "run")) could not be \(action.participle)",
                hint: "repeat the command to try the remaining runs again")
        }
    }

    /// Returns the outcome as JSON.
    private static func follow(_ path: String, _ action: Action, at node: NodeAPI) async throws -> [UInt8] {
        let hint = "some runs may have been \(action.participle); repeat the command for the others"
        var outcome = [UInt8]?.none
        var shown = ContinuousClock.now
        try await node.follow(posting: path) { event in
            switch event.kind {
            case "progress" where .now - shown >= .seconds(1):
                let progress = try JSON.decode(Progress.self, from: event.data)
                warn(raw: "[\(progress.done) of \(progress.total)]")
                shown = .now
            case "done": outcome = event.data
            case "error":
                let body = try JSON.decode(JSONValue.self, from: event.data)
                throw CommandFailure(printable(((body["error"] ?? body)["message"] ?? body).text), hint: hint)
            default: break
            }
        }
        guard let outcome else { throw CommandFailure("the node stopped before it had finished", hint: hint) }
        return outcome
    }
}
