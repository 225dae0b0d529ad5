internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshCore
package import MeshEngine
package import MeshJournal
package import MeshRuns
internal import MeshSupport

/// Reads the files of runs, and fetches those that a caller names by URL.
package struct RunFiles: CallerService {
    package let service: AgentService

    private static let downloadTimeout = Duration.seconds(30)

    /// Fetches a file that a caller has named by its URL. The request carries no credentials.
    package func download(_ url: String, bytesMax: Int) async throws -> (bytes: [UInt8], mediaType: String) {
        let answer: AddressGuard.Answer
        do {
            answer = try await withTimeout(Self.downloadTimeout) {
                try await AddressGuard(allowing: self.service.settings.fileHosts).send(
                    HTTPClientRequest(url: url), bodyBytesMax: bytesMax + 1)
            }
        } catch let error as AgentError {
            throw MeshError(
                .invalidArgument, error.message,
                hint: error.has(.addressRefused) ? "send its bytes, or start the nodes with --file-host" : "")
        } catch is TimedOut {
            throw MeshError(.invalidArgument, "its server did not send it within \(Self.downloadTimeout)")
        }
        guard answer.status == 200 else {
            throw MeshError(.invalidArgument, "its server answered HTTP \(answer.status)")
        }
        guard answer.body.count <= bytesMax else { throw MeshError(.tooLarge, "a run takes at most \(RunFile.limits)") }
        return (answer.body, answer.contentType)
    }

    /// The files that came with the call, with their bytes.
    package func suppliedFiles(of run: RunHistory) async throws -> (earlier: [ChatFile], own: [ChatFile]) {
        var files = run.record.attachments?.files ?? []
        for (index, file) in files.enumerated() {
            files[index].bytes = try await self.actors.bytes(of: file)
            files[index].blob = nil
        }
        let count = run.record.attachments?.earlier ?? 0
        return (Array(files.prefix(count)), Array(files.dropFirst(count)))
    }

    /// The bytes of the file at this position of the run's `files`.
    package func file(at index: Int, ofRun id: String) async throws -> [UInt8] {
        guard let files = try await self.service.find(id, detail: .none)?.files else { throw MeshError.noRun(id) }
        guard files.indices.contains(index), let bytes = try await self.actors.bytes(of: files[index].file) else {
            throw MeshError(.notFound, "run \(id) has no such file", hint: "give a position in its 'files', from 0")
        }
        return bytes
    }
}
