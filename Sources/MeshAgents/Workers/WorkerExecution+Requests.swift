internal import MeshAPI
internal import MeshCore
internal import Synchronization

// The frames for which the worker executes nothing itself.
extension WorkerExecution {
    /// Checks a frame, and returns what makes its answer.
    func request(for frame: WorkerFrame, key: String) throws -> @Sendable () async throws -> [String: JSONValue]? {
        func required<Value>(_ value: Value?, _ name: String) throws -> Value {
            guard let value else { throw AgentError("", "it lacks '\(name)'") }
            return value
        }
        @Sendable func result(_ value: some Encodable & Sendable) -> [String: JSONValue] {
            ["type": "result", "value": JSONValue(encoding: value)]
        }
        if let refusal = frame.refusal { return { throw refusal } }
        let (run, timeout) = (self.run, frame.timeout.map(Duration.milliseconds))
        switch frame.type {
        case "call":
            let agent = try required(frame.agent, "agent")
            let call: @Sendable () async throws -> JSONValue = {
                try await run.call(
                    agent, frame.input ?? .null, variables: frame.context ?? [:], session: frame.session,
                    timeout: timeout, budget: frame.budget, key: key)
            }
            return { result(try await frame.stream == true ? self.streaming(call, key: key) : call()) }
        case "sleep":
            let duration = Duration.milliseconds(try required(frame.ms, "ms"))
            return {
                try await run.sleep(for: duration, key: key)
                return result(JSONValue.null)
            }
        case "ask":
            let prompt = try required(frame.prompt, "prompt")
            return { result(try await run.ask(prompt, schema: frame.schema ?? [:], timeout: timeout, key: key)) }
        case "peek":
            return { self.attempt.recordedEnd(of: key).flatMap(self.result) ?? ["type": "absent"] }
        case "history":
            return { result(try await run.conversation(lastExchanges: max(0, frame.count ?? 50))) }
        default: throw AgentError("", "its type is unknown")
        }
    }

    /// Sends the child's chunks to the worker while `call` waits for it.
    private func streaming(_ call: @escaping @Sendable () async throws -> JSONValue, key: String) async throws
        -> JSONValue
    {
        let attempt = self.attempt
        guard attempt.recordedEnd(of: key) == nil else { return try await call() }
        attempt.change { $0.streams += 1 }
        defer { attempt.change { $0.streams -= 1 } }
        let ended = Signal(period: .seconds(1))
        return try await withThrowingTaskGroup(of: JSONValue.self) { group in
            group.addTask {
                defer { ended.fire() }
                return try await call()
            }
            // The child exists a moment after the step has begun, or never if the call is refused.
            var backoff = PollBackoff(for: .seconds(600))
            while case let isLastTry = ended.version > 0 {
                if let child = attempt.child(at: key), let events = try? await attempt.service.events(of: child) {
                    try await self.forward(events, of: child, key: key)
                    break
                }
                guard !isLastTry, try await backoff.wait() else { break }
            }
            return try await group.next() ?? .null
        }
    }

    private func forward(_ events: RunEvents, of child: String, key: String) async throws {
        try await events.read { batch in
            for event in batch where event.body.run == child && [.chunk, .reset].contains(event.kind) {
                self.attempt.noteActivity()
                try await self.send([
                    "type": .string(event.kind.rawValue), "key": .string(key),
                    "step": event.body.step.map(JSONValue.string) ?? .null, "data": event.body.data,
                ])
            }
        }
    }
}
