internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import Synchronization

// MCP 2026-07-28, which has no `initialize` and no session. Each request says what a handshake would have said.
extension MCPConnection {
    static let statelessVersion = "2026-07-28"
    /// The codes with which such a server refuses a request of an older revision: `HeaderMismatch` and
    /// `UnsupportedProtocolVersion`.
    static let statelessRefusals = [-32_020, -32_022]
    private static let continuationPause = Duration.milliseconds(100)

    var isStateless: Bool { self.state.withLock { $0.version == Self.statelessVersion } }

    /// Asks a server that has refused `initialize` for its versions. Throws `refusal` if it refuses this too.
    func discover(after refusal: AgentError) async throws {
        self.state.withLock { ($0.version, $0.session) = (Self.statelessVersion, nil) }
        let versions: [JSONValue]
        do {
            versions = try await self.exchangeStatelessly("server/discover", [:])["supportedVersions"]?.array ?? []
        } catch let error as AgentError where !error.isTemporary {
            throw refusal
        }
        guard versions.contains(.string(Self.statelessVersion)) else { throw refusal }
    }

    /// A server may answer with a state, and continue when it gets the request again with that. The tool's timeout ends this.
    func exchangeStatelessly(_ method: String, _ parameters: JSONValue) async throws -> JSONValue {
        var parameters = parameters.object ?? [:]
        var meta = parameters["_meta"]?.object ?? [:]
        meta["io.modelcontextprotocol/protocolVersion"] = .string(Self.statelessVersion)
        meta["io.modelcontextprotocol/clientInfo"] = Self.clientInfo
        meta["io.modelcontextprotocol/clientCapabilities"] = [:]
        parameters["_meta"] = .object(meta)
        var result = try await self.exchange(method, .object(parameters))
        while let type = result["resultType"]?.string, type != "complete" {
            guard type == "input_required" else {
                throw AgentError(.toolFailed, "answered \(method) with the unknown result type '\(type.prefix(32))'")
            }
            guard result["inputRequests"]?.object?.isEmpty != false, let state = result["requestState"]?.string else {
                throw AgentError(
                    .toolFailed, "asks for input during \(method), and the node has no sampling, elicitation or roots",
                    hint: "give the tool all that it needs in its arguments")
            }
            parameters["requestState"] = .string(state)
            try await Task.sleep(for: Self.continuationPause)
            do { result = try await self.exchange(method, .object(parameters)) } catch let error as AgentError {
                // The first request has arrived, so the call may have had an effect, and must not begin again.
                throw error.withoutRetryMarks.withUnknownOutcome()
            }
        }
        return result
    }
}
