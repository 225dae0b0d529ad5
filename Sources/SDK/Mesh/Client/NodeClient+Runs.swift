internal import MeshAPI
internal import MeshClient
internal import MeshSupport

// Finding and operating runs.
extension NodeClient {
    /// Gets how many runs a bulk command has dealt with, and how many it has selected.
    public typealias BulkProgress = @Sendable (_ done: Int, _ total: Int) -> Void

    /// The state of a run. A unique prefix of 8 or more characters serves as its id.
    public func info(of id: String) async throws -> RunInfo {
        try RunInfo(await self.send(.init("GET", NodeAPI.path(ofRun: id))))
    }

    /// Up to `limit` runs, newest first. `after` is the ``RunPage/next`` of the previous page.
    public func runs(matching filter: RunFilter = RunFilter(), limit: Int = 50, after: String? = nil) async throws
        -> RunPage
    {
        let page = try await self.send(
            .init("GET", "/v1/runs?" + filter.query(with: ["limit": "\(limit)", "after": after])))
        return RunPage(runs: try (page["runs"]?.array ?? []).map(RunInfo.init), next: page["next"]?.string)
    }

    /// Starts a new run that has the journal of an earlier one, so that its finished steps are not executed again.
    ///
    /// - Parameters:
    ///   - id: a failed, canceled or stalled run, or with `step` any run. A stalled run ends as canceled.
    ///   - step: the key or unique name of the first step to execute again. The default is the one that failed or stalled.
    ///   - acceptChanges: keeps all recorded results, although the code now gives their steps other arguments.
    ///   - settlements: by the keys that ``previewRetry(_:from:acceptChanges:)`` lists. Not with `step`.
    ///   - matchByInput: a step with another visible input is another effect, also in children and later retries.
    ///   - output: the type of the run's output.
    /// - Returns: the new run, or the run itself if it only waits for a stalled child, which is then retried.
    public func retry<Output>(
        _ id: String, from step: String? = nil, acceptChanges: Bool = false,
        settlements: [String: Settlement] = [:], matchByInput: Bool = false, output: Output.Type = Output.self
    ) async throws -> Run<Output> {
        var body: [String: ExactJSON] = ["accept_changes": .bool(acceptChanges)]
        body["from"] = step.map(ExactJSON.string)
        if !settlements.isEmpty { body["settle"] = .object(try settlements.mapValues { try $0.json() }) }
        if matchByInput { body["match_by_input"] = .bool(true) }
        // A repeat would fork the run a second time.
        let run = try await self.send(
            .init(post: .object(body), to: NodeAPI.path(ofRun: id) + "/retry"), isRepeatable: false)
        var retry: Run<Output> = self.attach(to: try RunInfo(run).id)
        retry.discards = run["discards"]?.array?.map(\.text) ?? []
        return retry
    }

    /// What a retry with these arguments would execute again, and the steps to settle. It changes nothing.
    public func previewRetry(_ id: String, from step: String? = nil, acceptChanges: Bool = false) async throws
        -> RetryPreview
    {
        let query = "accept_changes=\(acceptChanges)" + (step.map { "&from=" + percentEncoded($0) } ?? "")
        return try RetryPreview(await self.send(.init("GET", NodeAPI.path(ofRun: id) + "/retry?" + query)))
    }

    /// Sends a signal, and returns once it is durable. It is kept until the run receives it.
    ///
    /// A repeat with the same `key` sends no second signal. A run that has ended throws `conflict`.
    public func signal(_ id: String, _ name: String, with input: some Encodable, key: String? = nil) async throws {
        try checkName(name, of: "a signal")
        let request = try NodeAPI.Request(
            post: ["input": ExactJSON(input, as: "the input of the signal")],
            to: NodeAPI.path(ofRun: id) + "/signals/\(percentEncoded(name))")
        _ = try await ClientCalls.once("signal", path: request.path, body: request.body) { () async throws -> Bool in
            _ = try await self.sendOnce(request, key: key)
            return true
        }
    }

    // MARK: Bulk commands

    /// Cancels the open runs that match. The filter needs a condition. With `dryRun`, it only counts them.
    ///
    /// Runs that were executing may end a moment after this returns.
    @discardableResult
    public func cancelRuns(matching filter: RunFilter, dryRun: Bool = false, progress: BulkProgress? = nil)
        async throws -> BulkResult
    {
        try await self.bulk("cancel?" + filter.query(with: ["dry_run": dryRun ? "true" : nil]), progress)
    }

    /// Retries the failed and stalled runs that match, each once. The filter needs a condition.
    ///
    /// Canceled runs are retried only if the filter has that status.
    @discardableResult
    public func retryRuns(
        matching filter: RunFilter, acceptChanges: Bool = false, dryRun: Bool = false, progress: BulkProgress? = nil
    ) async throws -> BulkResult {
        let query = try filter.query(with: [
            "dry_run": dryRun ? "true" : nil, "accept_changes": acceptChanges ? "true" : nil,
        ])
        return try await self.bulk("retry?" + query, progress)
    }

    /// Deletes the ended runs that match. The filter needs a condition. With `dryRun`, it only counts them.
    @discardableResult
    public func deleteRuns(matching filter: RunFilter, dryRun: Bool = false, progress: BulkProgress? = nil)
        async throws -> BulkResult
    {
        try await self.bulk("delete?" + filter.query(with: ["dry_run": dryRun ? "true" : nil]), progress)
    }

    private func bulk(_ command: String, _ progress: BulkProgress?) async throws -> BulkResult {
        let result = try await ClientCalls.once("bulk", path: command, body: nil) {
            try await self.result(ofBulk: command, progress)
        }
        return BulkResult(result)
    }

    /// Always reads a stream, since the command may take longer than a request waits for its response.
    private func result(ofBulk command: String, _ progress: BulkProgress?) async throws -> ExactJSON {
        let request = NodeAPI.Request("POST", "/v1/runs/" + command, headers: [("Accept", "text/event-stream")])
        return try await self.retrying(isRepeatable: false) { node in
            var events = try await node.stream(request).events()
            while let batch = try await events.next() {
                for event in batch {
                    let data = (try? JSON.decode(ExactJSON.self, from: event.data)) ?? .null
                    switch event.kind {
                    case "progress": progress?(data["done"]?.integer ?? 0, data["total"]?.integer ?? 0)
                    case "done": return data
                    case "error": throw AgentError(json: data["error"] ?? data)
                    default: break
                    }
                }
            }
            throw AgentError(
                .connectionFailed, "the connection ended before the command did", hint: "repeat it for the other runs")
        }
    }

    // MARK: Versions

    /// The versions of each agent that have workers or open runs.
    public var versions: [AgentVersion] {
        get async throws {
            let answer = try await self.send(.init("GET", "/v1/versions"))
            return try convert(answer["versions"] ?? .null, code: .invalidResponse, as: "the list of versions")
        }
    }

    /// Gives an agent's new runs to this version while it is attached. Nil returns to the most recent one.
    public func pin(_ agent: String, to version: String?) async throws {
        try AgentTable.check(name: agent)
        var request = NodeAPI.Request(
            post: ["version": version.map(ExactJSON.string) ?? .null], to: "/v1/agents/\(agent)/version")
        request.method = "PUT"
        _ = try await self.send(request)
    }
}
