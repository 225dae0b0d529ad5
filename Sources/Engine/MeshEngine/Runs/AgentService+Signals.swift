public import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

extension AgentService {
    /// Returns once the signal is durable, with the id of the run that has it: this one, or its successor.
    public func signal(_ id: String, name: String, input: JSONValue, idempotencyKey: String? = nil) async throws
        -> String
    {
        try self.caller.checkMayChange()
        try RunSignal.check(name: name)
        let signal = RunSignal(name: name, input: RawJSON(input))
        guard input.depth <= AgentLimits.valueDepthMax, signal.input.bytes.count <= RunSignal.bytesMax else {
            throw MeshError(
                .tooLarge, "a signal has at most \(RunSignal.bytesMax >> 10) KiB",
                hint: "store the value as an artifact, and send its key")
        }
        guard try await self.record(of: id) != nil else { throw MeshError.noRun(id) }
        let token = "\(digest(name, idempotencyKey ?? randomID()).prefix(16)) \(digest(input.canonical).prefix(8))"
        var target = id
        for _ in 0..<Lineage.hopsMax {
            let command = RunActor.Command.signal(signal, token: token)
            switch try await self.actors.call(SystemPath.run(target), command, as: SignalReceipt.self).answer {
            case .stored: return target
            case .moved: target = try await self.latest(of: target)
            case .noRun: throw MeshError.noRun(target)
            case .ended(let status):
                throw MeshError(.conflict, "run \(target) has ended (\(status.rawValue)), and takes no signal")
            case .full:
                throw MeshError(
                    .overloaded, "run \(target) has as many waiting signals as it can hold (1,000, or 512 KiB)",
                    hint: "send it again when the run has received some", retryAfter: .seconds(5))
            }
        }
        throw Lineage.tooFast(id)
    }
}
