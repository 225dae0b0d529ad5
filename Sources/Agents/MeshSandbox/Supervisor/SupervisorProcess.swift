internal import MeshAPI
internal import MeshRuns
internal import MeshWorkers
internal import Synchronization

/// A running `SupervisorProgram` that takes one call at a time. Starting Python costs more than a sandbox does, so a few
/// of them wait for the next call.
final class SupervisorProcess: Sendable {
    private struct Idle {
        let supervisor: SupervisorProcess
        let expiry: Task<Void, Never>
    }

    private static let idleMax = (count: 4, time: Duration.seconds(120))
    private static let reportBytesMax = 1 << 20
    private static let idle = Mutex<[Idle]>([])

    private let jobs: MessageQueue
    /// `succeeded` has a report. Any other outcome is the last.
    private let outcomes: AsyncStream<ProgramRun.Outcome>
    private let process: Task<Void, Never>

    private init(guardian: OrphanGuard?) {
        let jobs = MessageQueue()
        let (outcomes, sink) = AsyncStream.makeStream(of: ProgramRun.Outcome.self, bufferingPolicy: .bufferingOldest(2))
        self.jobs = jobs
        self.outcomes = outcomes
        self.process = Task.detached {
            let end = await ProgramRun.exchangeLines(
                with: SupervisorProgram.exec(), input: jobs, lineBytesMax: Self.reportBytesMax, guardian: guardian
            ) { sink.yield(.succeeded(Base64.decode(String(decoding: $0.bytes, as: UTF8.self)) ?? [])) }
            jobs.finish()
            sink.yield(end)
            sink.finish()
        }
    }

    /// Canceling it kills the supervisor, and with that the sandbox. Only one that has a guardian outlives its call.
    static func run(_ job: Sandbox.Job, input: [UInt8], guardian: OrphanGuard?) async -> ProgramRun.Outcome {
        let line = Array(Base64.encode(input).utf8) + [0x20] + JSON.encode(JSONValue(encoding: job)) + [0x0A]
        var waiting = guardian == nil ? nil : Self.idle.withLock { $0.popLast() }
        waiting?.expiry.cancel()
        // Something may have killed it meanwhile.
        if (try? waiting?.supervisor.jobs.offer(line)) != true { waiting = nil }
        let supervisor = waiting?.supervisor ?? SupervisorProcess(guardian: guardian)
        if waiting == nil { _ = try? supervisor.jobs.offer(line) }
        var outcomes = supervisor.outcomes.makeAsyncIterator()
        let outcome = await outcomes.next() ?? .notStarted(reason: "the call was canceled")
        if case .succeeded = outcome, guardian != nil, !Task.isCancelled, supervisor.keep() { return outcome }
        supervisor.process.cancel()
        await supervisor.process.value
        return outcome
    }

    /// False if enough others wait.
    private func keep() -> Bool {
        Self.idle.withLock { idle in
            guard idle.count < Self.idleMax.count else { return false }
            let expiry = Task.detached {
                guard (try? await Task.sleep(for: Self.idleMax.time)) != nil else { return }
                let own = Self.idle.withLock { idle in
                    idle.firstIndex { $0.supervisor === self }.map { idle.remove(at: $0) }
                }
                own?.supervisor.process.cancel()
            }
            idle.append(Idle(supervisor: self, expiry: expiry))
            return true
        }
    }
}
