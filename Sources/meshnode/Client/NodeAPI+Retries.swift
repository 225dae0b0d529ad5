internal import MeshAPI
internal import MeshClient
internal import MeshEngine
internal import MeshRuns
internal import MeshServices
internal import MeshSupport

extension NodeAPI {
    func previewRetry(of id: String, from step: String? = nil, acceptsChanges: Bool = false) async throws
        -> (value: RetryPreview, bytes: [UInt8])
    {
        let query = "accept_changes=\(acceptsChanges)" + (step.map { "&from=" + percentEncoded($0) } ?? "")
        return try await self.decoded(RetryPreview.self, NodeAPI.path(ofRun: id) + "/retry?" + query)
    }

    /// What the retry that a run's stall or error suggests would execute again. Empty if the node cannot tell.
    func retryAdvice(for run: RunView) async -> [String] {
        guard run.stalled == nil else {
            let plain = try? await self.previewRetry(of: run.id).value.text(of: "a retry of \(run.id)")
            let accepting = try? await self.previewRetry(of: run.id, acceptsChanges: true).value
            return [plain, accepting?.text(of: "with --accept-changes, it")].compactMap(\.self)
        }
        // The error may come from a child, so only its hint says which run and step are meant.
        let prefix = "meshnode runs retry "
        guard run.rows == nil, let command = run.error?.hint.split(separator: "'").last(where: { $0.hasPrefix(prefix) })
        else { return [] }
        let words = command.dropFirst(prefix.count).split(separator: " ", maxSplits: 2).map(String.init)
        guard let id = words.first, let preview = try? await self.previewRetry(of: id, from: words.dropFirst(2).first)
        else { return [] }
        return [preview.value.text(of: "'\(command)'")]
    }
}

extension RetryPreview {
    func text(of subject: String, atMost limit: Int = 20) -> String {
        var parts: [String] = []
        if !self.repeats.isEmpty {
            let count = counted(self.repeats.count, "completed step")
            parts.append("would execute \(count) again: \(StepKey.list(self.repeats, atMost: limit))")
        }
        if !self.repeatsIfChanged.isEmpty {
            let list = StepKey.list(self.repeatsIfChanged, atMost: limit)
            parts.append("may execute these completed steps again if the code has renamed or changed them: \(list)")
        }
        if !self.isComplete {
            parts.append(
                "may repeat steps that cannot be listed, such as those of an expired child or of very many runs")
        }
        if parts.isEmpty { parts = ["would execute no completed step again"] }
        if let keys = self.stayingWrites {
            parts.append(
                "would not know of the network writes of \(StepKey.list(keys, atMost: limit)), which stay in effect")
        }
        return printable(subject + " " + parts.joined(separator: "; it "))
    }
}
