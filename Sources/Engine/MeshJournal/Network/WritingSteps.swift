package import MeshAPI
internal import MeshRuns

// A step becomes a `once` step with its first write to the network. Unlike one, it is not tried again if it has failed.
extension RunHistory.Step {
    package var hasWritten: Bool { !self.writes.isEmpty }

    /// What stands for the outcome of a command that was cut short after it had begun a write.
    package var interruption: AgentError {
        AgentError(
            .outcomeUnknown,
            "[\(self.writes.note)] \(self.start.name ?? "the command") was interrupted, and was not executed again. "
                + "Its changes to files went back, but its writes may have taken effect",
            hint: "look at what the server has before you repeat a write")
    }

    /// The end that a retry copies instead of executing the step again.
    package var endAfterWrites: StepEnd {
        if let end = self.end, !self.wasStopped { return end }
        return StepEnd(key: self.start.key, error: self.interruption, at: wallClock())
    }
}

extension Lineage {
    /// Every turn of a run decodes its lineage.
    private static let earlierWritesBytesMax = 1_000
    private static let omittedWrites = "and others"

    /// What a model is told of `earlierWrites`.
    package var writesNotice: String? {
        self.earlierWrites.map { "an earlier run has sent writes that were not undone: \($0)" }
    }

    package mutating func noteWrites(of steps: [RunHistory.Step], after earlier: Lineage?) {
        let added = steps.flatMap(\.writes).map(\.brief).filter { earlier?.earlierWrites?.contains($0) != true }
        // Neither a URL nor the name of a branch has a space.
        let all = (earlier?.earlierWrites?.split(separator: "; ").map(String.init) ?? []) + added
        guard !all.isEmpty else { return }
        let texts = all.filter { $0 != Self.omittedWrites }
        let kept = EffectRank.places(in: texts, bytesMax: Self.earlierWritesBytesMax).sorted().map { texts[$0] }
        self.earlierWrites = (kept + (kept.count < all.count ? [Self.omittedWrites] : [])).joined(separator: "; ")
    }

    /// For `begun`: the place of a step that has written, and its command. A model that is asked again may keep either.
    package static func marks(ofWriting step: StepStart) -> (place: String, command: String) {
        ("w" + Self.mark(step), "c" + digest(step.name ?? "", step.digest ?? step.key).prefix(10))
    }
}

extension RunHistory {
    /// The copied commands that have written, and of which the model that asks for a step of a worker knows nothing.
    /// Changed code begins a chat anew if it moves the chat, or gives it another prompt.
    package func copiedWriters(unknownAt key: String) -> [Step] {
        self.uncertainWriters.values.filter { writer in
            // In every SDK, the keys of a chat's steps share what precedes "model#".
            guard let answer = writer.start.call?.step, let name = answer.ranges(of: "model#").last else { return true }
            let chat = String(answer[..<name.lowerBound])
            return !key.hasPrefix(chat) || self.steps[chat + "model#0"]?.start.copy == nil
        }.sorted { $0.index < $1.index }
    }
}
