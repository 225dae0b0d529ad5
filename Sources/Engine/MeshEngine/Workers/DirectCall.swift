internal import MeshAPI
public import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers

/// An ephemeral call that was sent straight to a worker of this node.
///
/// If the worker's first frame is the output, that is the whole run. Otherwise an in-memory engine takes the call over.
struct DirectCall: Sendable {
    let run = randomID()
    let created = wallClock()
    /// It has passed its checks, which must not be repeated once the function executes.
    let request: RunRequest
    let lease: WorkerLease

    /// Nil unless the function has returned without a step, a chunk, usage or an error.
    fileprivate func end(of start: RunStart) async throws -> RunEnd? {
        var frame = NodeFrame.Run(start.agent, run: self.run, input: start.input, context: start.variables)
        frame.ephemeral = true
        frame.owner = self.request.owner
        frame.labels = self.request.tags?.labels
        frame.user = self.request.tags?.user
        frame.conversation = true
        try? await self.lease.channel.send(JSON.encode(NodeFrame.run(frame)))
        guard let line = try await self.lease.channel.incoming.peek(),
            case .frame(.finish(let outcome))? = try? WorkerLine(line), outcome.error == nil, outcome.next == nil,
            outcome.usage?.usage ?? Usage() == Usage(), case let output = outcome.output ?? .null,
            (try? output.checkSize(as: "")) != nil
        else { return nil }
        let shown: JSONValue = await Secrets.within(self.request.definition.release) { Secrets.redactor.redact(output) }
        var end = RunEnd(status: .completed, output: RawJSON(shown), at: wallClock())
        if let note = outcome.exact, shown == output { end.exact = RawJSON(note) }
        return end
    }
}

extension AgentService {
    /// Like `call`, for a run that exists in this process only. Canceling the calling task ends it.
    public func callEphemeral(_ start: RunStart) async throws -> RunHistory {
        let request = try self.request(for: start)
        try self.engine.refuseIfPaused(start.agent)
        try await self.budgets.check(Funding(request))
        guard request.needsWorker, request.gates.isEmpty, start.files.isEmpty, request.timeout == nil,
            request.ownTimeout == nil, self.trace.isEmpty,
            self.telemetry?.sampler == nil, try !self.definition(of: start.agent).agent.contract.streaming,
            let lease = self.engine.workers?.takeSlot(for: self.engine.route(for: request), yieldsToOthers: true)
        else { return try await self.ephemeral { try await $0.call(start) } }
        let call = DirectCall(request: request, lease: lease)
        let end: RunEnd?
        do {
            self.telemetry?.metrics.countExecuting(1)
            defer { self.telemetry?.metrics.countExecuting(-1) }
            end = try await call.end(of: start)
        }
        if let end { return self.history(of: call, end: end) }
        var start = start
        start.id = call.run
        return try await self.engine.ephemeral(continuing: call) { try await self.on($0).call(start) }
    }

    private func history(of call: DirectCall, end: RunEnd) -> RunHistory {
        let request = call.request
        var record = RunRecord(agent: request.agent, fingerprint: "", created: call.created, retention: 0)
        record.owner = request.owner
        record.status = .completed
        record.attempts = 1
        record.tags = request.tags
        record.code = call.lease.channel.versions[request.agent]
        var history = RunHistory(id: call.run, record: record)
        history.apply(.accepted(input: request.input, variables: request.variables))
        history.apply(.attempt(AttemptStart(number: 1, host: "", node: call.lease.channel.node)))
        history.apply(.finished(end))
        self.telemetry?.metrics.countRun(
            of: request.agent, status: .completed, milliseconds: UInt64(history.milliseconds ?? 0))
        return history
    }
}
