internal import MeshAPI
package import MeshJournal
internal import MeshRuns

// How a turn records its cuts, and finds them again.
extension SessionRun {
    static func key(ofCut number: Int, below key: String) -> String { "\(key)/cut#\(number)" }

    /// Brings the transcript to where a recorded model step had it.
    package func replay(_ reply: ModelStep.Reply, of key: String, in transcript: inout Transcript) {
        guard transcript.executedStep != key else { return }
        for _ in 0..<(reply.shortenings ?? 0) { transcript.repeatShortening() }
        Steering(self).replay(reply.steered ?? [], in: &transcript)
        _ = self.replayCuts(below: key, in: &transcript)
        if let repair = reply.repair { self.apply(repair, to: &transcript) }
    }

    /// Applies the cuts that are recorded below a model's step, and returns their number.
    func replayCuts(below key: String, in transcript: inout Transcript) -> Int {
        // Another branch of the run may have cut the earlier exchanges already.
        if transcript.isSessions, let shared = self.notes.cut, shared.calls.isEmpty,
            shared.cut.floor == transcript.session.lowerBound,
            transcript.cut?.precedes(shared.cut) != false
        {
            transcript.cut = shared.cut
        }
        var count = 0
        while let step = self.attempt.recordedStep(at: Self.key(ofCut: count, below: key)), let end = step.end {
            count += 1
            // In a retry, concurrent chats may have swapped their keys.
            guard step.start.digest == Self.digest(of: transcript),
                let cut = end.result.flatMap({ try? JSON.decode(Cut.self, from: $0.bytes) }),
                cut.end <= transcript.nextPlace,
                !transcript.own.contains(where: { $0.place == cut.end && $0.isResult }),
                transcript.cut.map(cut.precedes) != true
            else { continue }
            self.apply(cut, to: &transcript)
        }
        return count
    }

    /// Executes `body` as a step. Nil says that there is no cut.
    func record(cutOf transcript: Transcript, key: String, _ body: (RunStep) async throws -> Cut?) async throws -> Cut?
    {
        let start = StepStart(key: key, kind: .cut, digest: Self.digest(of: transcript))
        let end = try await self.attempt.executeBeside(start) { JSONValue(encoding: try await body($0)) }
        if let error = end.error { throw error == .canceled ? CancellationError() : error }
        return try JSON.decode(Cut?.self, from: (end.result ?? RawJSON.null).bytes)
    }

    func apply(_ cut: Cut, to transcript: inout Transcript) {
        transcript.cut = cut
        guard transcript.isSessions else { return }
        var shared = cut
        let own = Place(exchange: transcript.position, message: 0)
        let calls = transcript.own.filter { $0.place < cut.end }.compactMap(\.chat.toolCallID)
        if calls.isEmpty, cut.end > own { (shared.end, shared.resultBytesMax) = (own, nil) }
        self.note { [shared] in $0.cut = (shared, calls) }
    }

    /// The ids of this run's calls that are effects.
    func effects() async throws -> Set<String> {
        await self.attempt.refresh()
        let notes = self.notes
        let effects = CallRecord(self.attempt.history).calls.filter(\.isEffect)
        return Set(effects.map { (notes.calls[$0.id]?.call ?? $0.request).id })
    }

    private static func digest(of transcript: Transcript) -> String {
        String(MeshRuns.digest(String(transcript.position), transcript.own.first?.chat.content ?? "").prefix(12))
    }
}
