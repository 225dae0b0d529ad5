internal import MeshAPI
internal import MeshJournal
package import MeshRuns
internal import Synchronization

extension Attempt {
    /// They travel in one message.
    private static let inheritedSourcesMax = 100

    package var inputFiles: [ChatFile] { self.record.attachments?.own ?? [] }
    package var earlierFiles: [ChatFile] {
        self.record.attachments.map { Array($0.files.prefix($0.earlier ?? 0)) } ?? []
    }

    package func bytes(of file: ChatFile) async throws -> [UInt8]? { try await self.actors.bytes(of: file) }

    package func files(ofStep key: String) -> [ChatFile] {
        let findings = self.findings.withLock { $0.byKey[key] } ?? self.withHistory { $0.steps[key]?.end?.findings }
        return findings?.attachments?.files ?? []
    }

    package func record(files: [ChatFile], sources: [RunSource], of step: RunStep) async throws {
        guard !files.isEmpty || !sources.isEmpty else { return }
        let findings = Findings(
            attachments: files.isEmpty ? nil : try await self.actors.store(files),
            sources: sources.isEmpty ? nil : RunSource.merging(sources))
        self.findings.withLock { $0.record(findings, at: step.key) }
    }

    /// A child that gets the run's input also gets its files. The run ends after the child, and keeps their blob.
    func attachments(forChildWith input: JSONValue) -> Attachments? {
        if self.record.rows != nil { return BatchRun.files }
        guard case let files = self.inputFiles, !files.isEmpty, input == self.input else { return nil }
        return Attachments(blob: nil, files: files)
    }

    /// For a worker's `run` frame.
    var frameFiles: [FrameFile]? {
        let files = self.inputFiles.map { FrameFile(name: $0.name, mediaType: $0.mediaType, size: $0.size) }
        return files.isEmpty ? nil : files
    }

    /// The answer to a worker's `file` frame. It is not a step, since the files of an input never change.
    func base64(ofFileAt index: Int) async throws -> String {
        guard case let files = self.inputFiles, files.indices.contains(index),
            let bytes = try await self.actors.bytes(of: files[index])
        else { throw AgentError(.notFound, "the run's input has no file at position \(index)") }
        return Base64.encode(bytes)
    }

    /// The sources, the files and the mark of a cut answer that a child hands to its parent's step.
    func findingsForParent(at end: RunEnd) async throws -> Findings? {
        guard end.status == .completed, self.record.parent != nil else { return nil }
        let (ends, hasFound) = self.state.withLock { state in
            let children = self.children.withLock { Array($0.ids.keys) } + state.history.openSteps
            let known = state.history.steps.values.compactMap(\.end) + [state.results.lastText].compactMap(\.self)
            return (known + children.compactMap(self.inbox.end), self.findings.withLock { !$0.byKey.isEmpty })
        }
        // Only the journal has the order of the steps. Most runs have found nothing, and save this read.
        guard hasFound || end.workspace != nil || ends.contains(where: { $0.isTruncated == true || $0.findings != nil })
        else { return nil }
        await self.commits.flush()
        guard let history = try await self.actors.history(of: self.id, detail: .none, within: self.room)
        else { return nil }
        let sources = Array(history.sources.prefix(Self.inheritedSourcesMax))
        var findings = try await RecordedFiles(of: history).forParent(in: self.service.engine, after: end.workspace)
        findings.sources = sources.isEmpty ? nil : sources
        findings.isTruncated = history.endsTruncated ? true : nil
        return findings
    }
}
