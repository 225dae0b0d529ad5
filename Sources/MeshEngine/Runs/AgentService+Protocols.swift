internal import AsyncHTTPClient
package import MeshAPI
internal import MeshCore
internal import MeshSupport

extension RunHistory {
    /// The `context` of the request that started the run.
    package var requestContext: [String: JSONValue] { self.variables }
}

// What the translations of A2A and MCP need besides the public calls.
extension AgentService {
    private static let downloadTimeout = Duration.seconds(30)

    /// Nil if the caller has no such run. Unless it `isWhole`, large values are left out, as in a listing.
    package func lookUp(_ id: String, isWhole: Bool) async throws -> RunHistory? {
        try await self.find(id, detail: isWhole ? .shown : .none)
    }

    /// Whether the question's approvers admit the caller, which can see the run.
    package func mayAnswer(_ question: Question, of run: RunView) -> Bool {
        self.refusal(toAnswer: question, owner: run.owner, isOutsider: false) == nil
    }

    /// Gives this node's readers of the run's events a batch now, and not only at their next poll.
    package func wakeReaders(of id: String) { self.live.receive(notice: Topic.journal(id).bytes) }

    /// Fetches a file that a caller has named by its URL. The request carries no credentials.
    package func download(_ url: String, bytesMax: Int) async throws -> (bytes: [UInt8], mediaType: String) {
        let answer: AddressGuard.Answer
        do {
            answer = try await withTimeout(Self.downloadTimeout) {
                try await self.settings.fileAddresses.send(HTTPClientRequest(url: url), bodyBytesMax: bytesMax + 1)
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
}
