internal import MeshAPI
internal import MeshCore
package import MeshModels
internal import Synchronization

extension Attempt {
    /// Of the files that one run adds to its session. Of further ones, the session keeps the names.
    private static let exchangeFileBytesMax = 64 << 20

    /// The session may outlive the run, so it gets its own copy of the exchange's files.
    func copyingFiles(of exchange: [UInt8]?, at end: inout RunEnd) async throws -> [UInt8]? {
        let hasFiles = self.state.withLock { $0.exchange.messages.contains { $0.files != nil } }
        guard let exchange, hasFiles, end.status == .completed || self.isStopping else { return exchange }
        var messages = try JSON.decode([ChatMessage].self, from: exchange)
        var (files, room) = (messages.flatMap { $0.files ?? [] }, Self.exchangeFileBytesMax)
        for (index, file) in files.enumerated() where file.size <= room {
            files[index].bytes = try await self.actors.bytes(of: file)
            room -= file.size
        }
        let copy = try await self.actors.store(files)
        var rest = copy.files[...]
        for (index, message) in messages.enumerated() {
            guard let count = message.files?.count else { continue }
            messages[index].files = Array(rest.prefix(count))
            rest = rest.dropFirst(count)
        }
        end.sessionBlob = copy.blob
        return JSON.encode(messages)
    }
}

// The files and sources of a run on a node.
extension RunContext {
    private var attempt: Attempt? { self.host as? Attempt }

    /// Those of the run's input, without their bytes.
    package var files: [ChatFile] { self.attempt?.record.attachments?.own ?? [] }

    /// Those of the earlier messages that the caller has supplied, in order.
    package var earlierFiles: [ChatFile] {
        self.attempt?.record.attachments.map { Array($0.files.prefix($0.earlier ?? 0)) } ?? []
    }

    /// Those that a step has returned.
    package func files(ofStep key: String) -> [ChatFile] {
        let findings = self.attempt?.state.withLock { $0.findings[key] ?? $0.history.steps[key]?.end?.findings }
        return findings?.attachments?.files ?? []
    }

    package func bytes(of file: ChatFile) async throws -> [UInt8] {
        guard let bytes = try await self.attempt?.actors.bytes(of: file) else {
            throw AgentError(.notFound, "it is no longer stored")
        }
        return bytes
    }

    /// Stores the files. They and the sources are recorded with the step's end.
    package func record(files: [ChatFile], sources: [RunSource], of step: RunStep) async throws {
        guard !files.isEmpty || !sources.isEmpty, let attempt = self.attempt else { return }
        let findings = Findings(
            attachments: files.isEmpty ? nil : try await attempt.actors.store(files),
            sources: sources.isEmpty ? nil : RunSource.merging(sources))
        attempt.state.withLock { $0.findings[step.key] = findings }
    }
}
