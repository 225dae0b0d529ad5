internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshSupport
internal import Synchronization

/// Set by the handler of SIGINT.
private let isInterrupted = Atomic(false)

/// Starts and follows runs through whichever of the given nodes answers.
///
/// A request tries each node once, so that a command fails quickly.
struct RunClient: Sendable {
    /// How long all nodes may be away before a command gives up on a run that it follows.
    static let outageMax = Duration.seconds(60)
    private static let postTimeout = Duration.seconds(45)

    /// The owner of the sessions that it names. Nil is the caller.
    let owner: String?
    private let failover: Failover
    private let prefixes = KeyPrefixes()

    init(addresses: [NodeAddress], owner: String? = nil) {
        self.owner = owner
        self.failover = Failover(addresses.map { NodeAPI($0) }) { cause, node in
            let error = cause is NodeFailure ? node.failure(cause) : cause
            return (error, (error as? CommandFailure)?.setback)
        }
    }

    func contract(of agent: String) async throws -> AgentContract {
        try await self.ask { node in
            let answer = try await node.request("GET", "/v1/agents/\(percentEncoded(agent))")
            self.prefixes.note(answer, about: agent)
            return try node.decode(AgentContract.self, from: answer.body)
        }
    }

    /// An idempotency key for a run of an agent whose contract was read.
    func newKey(for agent: String, session: String? = nil) -> String {
        (self.prefixes[agent, session: session] ?? "") + UUID().uuidString
    }

    /// The key makes it safe to ask the next node when one does not answer.
    func start(_ agent: String, body: JSONValue, key: String?) async throws -> (run: RunView, json: [UInt8]) {
        let key = key ?? self.newKey(for: agent, session: body["session"]?.string)
        let headers = [("Prefer", "respond-async"), ("Idempotency-Key", key)]
        let path = "/v1/agents/\(percentEncoded(agent))/run" + query(["owner": self.owner])
        let answer = try await self.post(JSON.encode(body), to: path, headers)
        self.prefixes.note(answer, about: agent)
        return (try JSON.decode(from: answer.body), answer.body)
    }

    func cancel(_ id: String) async throws -> (value: RunView, bytes: [UInt8]) {
        try await self.ask { try await $0.decoded(RunView.self, NodeAPI.path(ofRun: id) + "/cancel", method: "POST") }
    }

    /// The key makes it safe to ask the next node when one does not answer.
    func signal(_ id: String, _ name: String, input: JSONValue, key: String?) async throws -> [UInt8] {
        let path = NodeAPI.path(ofRun: id) + "/signals/\(percentEncoded(name))"
        let headers = [("Idempotency-Key", key ?? UUID().uuidString)]
        return try await self.post(JSON.encode(["input": input]), to: path, headers).body
    }

    func run(_ id: String) async throws -> RunView {
        try await self.ask { try await $0.decoded(RunView.self, NodeAPI.path(ofRun: id)).value }
    }

    /// The run, or the latest that continues it.
    func current(_ id: String, query: String = "") async throws -> RunView {
        let path = NodeAPI.path(ofRun: id) + "?follow=true" + query
        return try await self.ask { try await $0.decoded(RunView.self, path).value }
    }

    /// The run that continues `run`, or the latest that continues `first` if that one has expired.
    func successor(of run: RunView, first: String) async throws -> String? {
        guard let next = run.continuedAs else { return nil }
        do { return try await self.run(next).id } catch let failure as CommandFailure where failure.code == .notFound {
            guard let latest = try await self.run(first).latest, latest != run.id else { throw failure }
            return latest
        }
    }

    func resume(_ id: String, _ input: JSONValue, to question: String?, by: String? = nil, comment: String? = nil)
        async throws -> (run: RunView, json: [UInt8])
    {
        let by = by ?? ProcessInfo.processInfo.environment["USER"]
        var body = ["question": question, "by": by, "comment": comment].compactMapValues { $0.map(JSONValue.string) }
        body["input"] = input
        let json = try await self.post(JSON.encode(body), to: NodeAPI.path(ofRun: id) + "/resume").body
        return (try JSON.decode(from: json), json)
    }

    /// Passes on each event until the run has ended, and returns the run. A stream that breaks is resumed.
    func follow(_ id: String, _ receive: (RunEvent.Kind, RunEvent.Body, [UInt8]) throws -> Void) async throws -> RunView
    {
        var cursor = ""
        return try await self.follow(id, from: &cursor, receive)
    }

    /// Like `follow`, and also returns when the run needs input. `cursor` then says where to go on.
    func followUntilQuestion(_ id: String, from cursor: inout String, _ receive: (RunEvent.Kind, RunEvent.Body) -> Void)
        async throws -> RunView
    {
        while true {
            var asked: String?
            do {
                return try await self.follow(id, from: &cursor) { kind, event, _ in
                    receive(kind, event)
                    guard kind == .inputRequired, event.run == id else { return }
                    asked = event.data["id"]?.text
                    throw CommandFailure("the run needs input")
                }
            } catch  where asked != nil {
                // It may have been answered since.
                var run = try await self.run(id)
                run.question = run.questions.first { $0.id == asked }
                if run.question != nil { return run }
            }
        }
    }

    private func follow(
        _ id: String, from cursor: inout String, _ receive: (RunEvent.Kind, RunEvent.Body, [UInt8]) throws -> Void
    ) async throws -> RunView {
        var stream = ResumableEvents(
            NodeAPI.path(ofRun: id) + "/events", after: cursor, from: self.failover, retryTime: .zero,
            outageMax: Self.outageMax)
        do {
            while true {
                guard let events = try await stream.next(), let node = stream.node else {
                    // Only a stopping node ends the stream of an open run.
                    stream.leaveNode()
                    continue
                }
                for event in events {
                    cursor = event.id
                    guard let kind = RunEvent.Kind(rawValue: event.kind) else { continue }
                    let body = try node.decode(RunEvent.Body.self, from: event.data)
                    try receive(kind, body, event.data)
                    guard body.run == id, RunStatus(rawValue: event.kind)?.isFinal == true else { continue }
                    await stream.close()
                    return try node.decode(RunView.self, from: JSON.encode(body.data))
                }
            }
        } catch var failure as CommandFailure where failure.setback != nil && stream.hasConnected {
            failure.hint = "the run goes on: 'meshnode runs watch \(id)' follows it through any node"
            throw failure
        }
    }

    /// Ctrl-C during `body` cancels the run, and a second one ends the command.
    func cancelingOnInterrupt<Result>(_ id: String, _ body: () async throws -> Result) async throws -> Result {
        // A signal source of Dispatch works only once in a process that restores the default action in between.
        isInterrupted.store(false, ordering: .relaxed)
        Glibc.signal(SIGINT) { _ in
            isInterrupted.store(true, ordering: .relaxed)
            Glibc.signal(SIGINT, SIG_DFL)
        }
        defer { Glibc.signal(SIGINT, SIG_DFL) }
        let canceler = Task {
            while !isInterrupted.load(ordering: .relaxed) { try await Task.sleep(for: .milliseconds(50)) }
            _ = try await self.cancel(id)
        }
        defer { canceler.cancel() }
        return try await body()
    }

    private func post(_ json: [UInt8], to path: String, _ headers: [(String, String)] = []) async throws
        -> NodeAPI.Answer
    {
        let all = [("Content-Type", "application/json")] + headers
        return try await self.ask {
            try await $0.request("POST", path, headers: all, body: json, timeout: Self.postTimeout)
        }
    }

    func ask<Result>(_ body: (NodeAPI) async throws -> Result) async throws -> Result {
        try await self.failover.ask(body)
    }
}

extension CommandFailure {
    fileprivate var setback: Failover.Setback? {
        if self.isLost { return .lost }
        if self.status == .timedOut || self.code == .unavailable { return .unavailable }
        return self.status == .unreachable ? .unreachable : nil
    }
}

extension Question {
    /// Who may answer, if the question says so.
    var restriction: String? {
        let parts = [
            self.approvers.map { "only " + $0.joined(separator: ", ") },
            self.excludesOwner == true ? "not the run's owner" : nil,
            self.isForEndUser == true ? "also the end user" : nil,
        ].compactMap(\.self)
        return parts.isEmpty ? nil : parts.joined(separator: "; ")
    }
}

extension RunView {
    /// Why a run that has ended or needs input did not complete.
    var failure: CommandFailure? {
        guard self.status != .completed else { return nil }
        guard self.status != .inputRequired else {
            let who = self.question?.restriction.map { " (\($0))" } ?? ""
            return CommandFailure(
                "run \(self.id) needs input", hint: "answer it\(who): meshnode runs resume \(self.id) ANSWER",
                status: .accepted)
        }
        if let retry = self.retriedAs {
            return CommandFailure(
                "run \(self.id) \(self.status == .failed ? "failed" : "was canceled"), and was retried as \(retry)",
                hint: "follow that run: meshnode runs watch \(retry)")
        }
        guard let error = self.error else { return CommandFailure("run \(self.id) was canceled") }
        let place = error.details?["node"]?.string.map { " on \(printable($0))" } ?? ""
        let ending = self.status == .canceled ? "was canceled" : "failed"
        return CommandFailure(
            "run \(self.id) \(ending)\(place): \(printable(error.message))", hint: printable(error.hint))
    }
}
