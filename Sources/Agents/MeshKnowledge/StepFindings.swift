package import MeshAPI
internal import MeshCore
internal import MeshJournal
package import MeshRuns
internal import Synchronization

/// Collects what a step finds besides its text: files for the model, and the documents that it has read.
package final class StepFindings: Sendable {
    @TaskLocal package static var current: StepFindings?

    private let files = Mutex<[ChatFile]>([])
    private let sources = Mutex<[RunSource]>([])

    /// What `body` finds is recorded with the step's end.
    package static func recording<Value>(_ step: RunStep, in run: RunContext, _ body: () async throws -> Value)
        async throws
        -> Value
    {
        let found = StepFindings()
        let value = try await Self.$current.withValue(found) { try await body() }
        try await run.host.node?.record(
            files: found.files.withLock { $0 }, sources: found.sources.withLock { $0 }, of: step)
        return value
    }

    package func add(_ sources: [RunSource]) { self.sources.withLock { $0 += sources } }

    /// Returns the line that stands for the file in the tool's text.
    package func add(_ file: ChatFile) -> String {
        self.files.withLock { files in
            guard RunFile.fit(files + [file]) else {
                return "[\(file.name) is left out: a result has at most \(RunFile.limits)]"
            }
            files.append(file)
            return "[file: \(file.name), \(file.mediaType)]"
        }
    }

    /// An image, a recording or a binary resource in the result of an MCP tool. Nil for other content.
    package func add(mcpContent part: JSONValue) -> String? {
        let content = part["resource"] ?? part
        guard let data = (content["data"] ?? content["blob"])?.string else { return nil }
        let name = content["uri"]?.string?.split(separator: "/").last.map { String($0).clipped(to: 60) }
        let stem = "\((part["type"]?.string ?? "file").clipped(to: 16))-\(self.files.withLock { $0.count } + 1)"
        do {
            return self.add(try ChatFile(data: data, name: name, mediaType: content["mimeType"]?.string, stem: stem))
        } catch {
            return "[\(stem) is left out: \(error.message)]"
        }
    }
}
