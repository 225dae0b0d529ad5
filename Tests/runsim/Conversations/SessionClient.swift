import MeshAPI
import MeshCore
import MeshRuns

@testable import MeshEngine
@testable import MeshJournal
@testable import MeshServices

/// Makes the requests about one session. It repeats a request that a fault has hit, as an application would.
final class SessionClient: @unchecked Sendable {
    struct Stuck: Error, CustomStringConvertible {
        var description: String
    }

    private struct NoMemory: SessionMemory {
        func forget(runs: Set<String>?, ofSession session: String?, at agent: String, user: EndUser?) {}
        func removeCachedValue(at path: ActorPath) {}
    }

    private final class Reply<Value>: @unchecked Sendable {
        var result: Result<Value, any Error>?
    }

    private static let session = "s"
    /// In microseconds.
    private static let waitMax: Int64 = 400_000_000

    private let agent: String
    private unowned let scenario: ConversationScenario
    private let scheduler = Scheduler.shared

    init(in scenario: ConversationScenario) {
        self.scenario = scenario
        self.agent = scenario.agent
    }

    /// Reads the run actor's state directly, which costs less than a request.
    func record(of run: String) -> RunRecord? { self.scenario.world.checks.record(of: run) }

    func send(_ text: String, _ onBusy: RunStart.OnBusy) async throws -> String {
        var start = RunStart(
            agent: self.agent, input: .string(text), session: Self.session, idempotencyKey: digest(text))
        // Half of the runs lie beside their session.
        if digest(text) < "8" { start.idempotencyKey = "\(SessionKey.prefix)\(Self.session)/\(digest(text))" }
        start.onBusy = onBusy
        return try await self.request { [start] in try await $0.start(start) }
    }

    func view(of run: String) async throws -> RunView { try await self.request { try await $0.run(run).view } }
    func cancel(_ run: String) async throws { _ = try await self.request { try await $0.cancel(run).id } }

    /// The question may have closed meanwhile.
    func answer(_ question: Question, of run: String, with answer: Answer) async throws {
        do {
            _ = try await self.request { try await $0.questions.resume(run, with: answer, to: question.id).id }
        } catch let error as MeshError where error.code == .conflict {}
    }

    /// Nil if the retry is refused.
    func retry(_ run: String) async throws -> String? {
        do {
            return try await self.request { try await $0.retries.retry(run).id }
        } catch let error as MeshError where error.code == .conflict {
            self.scenario.world.note("the retry is refused: \(error)")
            return self.record(of: run)?.lineage?.next
        }
    }

    /// Nil if an earlier try has succeeded, whose answer was lost.
    func rewind(before id: String) async throws -> Rewind? {
        do {
            return try await self.request {
                try await $0.sessions.rewind(Self.session, of: self.agent, before: id, memory: NoMemory())
            }
        } catch let error as MeshError where error.code == .notFound {
            return nil
        }
    }

    /// Waits until the session has heard of the runs that have ended.
    func messages() async throws -> [MeshServices.SessionMessage] {
        try await self.wait(for: "the actors' messages") { self.scenario.world.partitions.isQuiet }
        do {
            return try await self.request { try await $0.sessions.session(Self.session, of: self.agent).messages }
        } catch let error as MeshError where error.code == .notFound {
            return []
        }
    }

    func wait(for subject: @autoclosure () -> String, every period: Int = 100, until isDone: () async throws -> Bool)
        async throws
    {
        let end = self.scheduler.now + Self.waitMax
        while try await !isDone() {
            guard self.scheduler.now < end else { throw Stuck(description: "the user still waits for \(subject())") }
            try await self.scenario.sleep(period)
        }
    }

    private func request<Value: Sendable>(_ body: @escaping @Sendable (AgentService) async throws -> Value) async throws
        -> Value
    {
        var value: Value?
        try await self.wait(for: "a node that answers") {
            let node = self.scheduler.pick(self.scenario.world.nodes)
            guard node.isRunning else { return false }
            let reply = Reply<Value>()
            node.spawn { engine in
                do { reply.result = .success(try await body(engine.service(for: .admin))) } catch {
                    reply.result = .failure(error)
                }
            }
            try await self.wait(for: "an answer", every: 10) { reply.result != nil || node.engine == nil }
            guard node.engine != nil else { return false }
            do {
                value = try reply.result?.get()
            } catch let error as MeshError where [.unavailable, .deadlineExceeded, .overloaded].contains(error.code) {}
            return value != nil
        }
        guard let value else { preconditionFailure("the wait has ended without a value") }
        return value
    }
}
