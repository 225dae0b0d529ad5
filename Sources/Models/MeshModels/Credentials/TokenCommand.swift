internal import MeshAPI
internal import MeshDocuments
internal import MeshPlacement
internal import MeshSupport

/// A model's `token`: a program that prints a token, such as `gcloud auth print-access-token`.
struct TokenCommand: Sendable {
    private static let lifetimeDefault = Duration.seconds(300)
    private static let timeoutDefault = Duration.seconds(20)
    private static let tokenBytesMax = 16 << 10

    let program: ToolProgram
    private let lifetime: Duration
    private let timeout: Duration

    init(_ fields: FieldReader) throws {
        self.program = try ToolProgram(fields)
        self.lifetime = try fields.duration("lifetime", in: .zero ... .seconds(86400)) ?? Self.lifetimeDefault
        self.timeout = try fields.duration("timeout", in: .milliseconds(1) ... .seconds(120)) ?? Self.timeoutDefault
    }

    /// Equal for commands that get the same tokens.
    var identity: [String] { [self.program.identity, "\(self.lifetime) \(self.timeout)"] }

    func fetch(using run: @escaping ToolProgram.Runner) async throws -> AccessTokens.Token {
        let subject = "got no token: the program '\(self.program.exec.command[0])'"
        let began = ContinuousClock.now
        let output: [UInt8]
        do { output = try await withTimeout(self.timeout) { try await run(self.program, subject) } } catch is TimedOut {
            throw AgentError(
                .modelProviderUnavailable, "\(subject) did not finish within \(self.timeout)",
                hint: "check that it asks for no input, or raise token.timeout")
        }
        // The error does not repeat the output, which may hold a token.
        let words = output.split { $0 <= 0x20 }.map { String(decoding: $0, as: UTF8.self) }
        guard words.count == 1, output.count <= Self.tokenBytesMax, !words[0].contains("\""),
            let key = APIKey(token: words[0])
        else {
            throw AgentError(
                .modelAuthenticationFailed, "\(subject) did not print one token",
                hint: "it must print only the token, without JSON or quotes")
        }
        return AccessTokens.Token(key: key, renewal: began + self.lifetime)
    }
}
