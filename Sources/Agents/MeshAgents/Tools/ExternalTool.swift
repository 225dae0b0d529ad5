public import MeshAPI
public import MeshKnowledge
public import MeshModels
internal import MeshSupport
public import MeshWorkers

/// A tool that acts outside the mesh.
public protocol ExternalTool: Sendable {
    /// Returns the text for the model. Throws `AgentError` or `CancellationError`.
    func call(
        _ arguments: JSONValue, idempotencyKey: String, timeout: Duration, using environment: ToolEnvironment
    ) async throws -> String
}

/// What tools need from their node. A node has one, because it holds the limit on programs.
public struct ToolEnvironment: Sendable {
    package let http: OutboundClient
    package let guardian: OrphanGuard?
    let programs: ProgramSlots
    let servers: MCPPool
    private let memoryService: MemoryService?
    /// The seconds by which a time zone is ahead of UTC at a time in milliseconds. Nil for an unknown zone.
    let zoneOffset: @Sendable (String, UInt64) -> Int?

    /// `http` must not follow redirects, since a request may carry a key.
    public init(
        http: OutboundClient, guardian: OrphanGuard?, memory: MemoryService? = nil, programsMax: Int = 64,
        zoneOffset: @escaping @Sendable (String, UInt64) -> Int? = { _, _ in nil }
    ) {
        self.zoneOffset = zoneOffset
        self.http = http
        self.guardian = guardian
        self.programs = ProgramSlots(count: programsMax)
        self.servers = MCPPool(http: http, guardian: guardian)
        self.memoryService = memory
    }

    public func memory() throws(AgentError) -> MemoryService {
        guard let service = self.memoryService else {
            throw AgentError(.unavailable, "this node has no shared memory")
        }
        return service
    }

    /// Ends the connections to MCP servers.
    public func shutdown() async { await self.servers.closeAll() }
}

/// The limits that all external tools share.
enum ToolLimits {
    static let resultBytesMax = 64 << 10
    /// A tool reads past the limit, so that a secret across the cut is still recognized.
    static let readBytesMax = 2 * resultBytesMax

    /// The result as text, without secrets, and cut with a marker if it is too long.
    static func text(of bytes: [UInt8]) -> String {
        // Invalid bytes grow when they are replaced, so the limit applies afterwards.
        let text = String(decoding: ToolSecrets.redact(bytes), as: UTF8.self)
        guard text.utf8.count > self.resultBytesMax else { return text }
        var end = text.utf8.index(text.startIndex, offsetBy: self.resultBytesMax)
        while UTF8.isContinuation(text.utf8[end]) { end = text.utf8.index(before: end) }
        return String(decoding: text.utf8[..<end], as: UTF8.self)
            + "\n[truncated: the result exceeds \(self.resultBytesMax >> 10) KiB]"
    }

    /// Cancels `work` after the timeout. `subject` names the tool in the error.
    static func run<Value: Sendable>(
        _ subject: String, within timeout: Duration, _ work: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        do { return try await withTimeout(timeout, work) } catch is TimedOut {
            throw AgentError(
                .toolTimeout, "\(subject) did not finish within \(timeout)", hint: "raise the tool's timeout")
        }
    }
}
