internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshMembership
internal import MeshRuntime

// What operators want of the mesh, and a node that gives away what it has.

extension NodeService {
    private static let leaveTimeout = Duration.seconds(60)

    func drain(_ node: String, _ adminRequest: DrainRequest) async throws -> DrainView {
        try self.requireReady()
        let member = try await self.member(node).description
        let entries: [AuditEntry] =
            switch adminRequest {
            case .look: []
            case .begin(let reason):
                [AuditEntry(.memberDrained, member.name, details: ["reason": reason.isEmpty ? nil : .string(reason)])]
            case .cancel: [AuditEntry(.memberUndrained, member.name)]
            }
        return try await self.audit.recording(entries) { try await self.runtime.drain(member.id, adminRequest) }
    }

    func settings(_ adminRequest: SettingsRequest) async throws -> SettingsView {
        try self.requireReady()
        let details = [
            "replicas": adminRequest.replicas.map(JSONValue.integer),
            "replace_after": adminRequest.replaceAfter.map { JSONValue.string("\($0)") },
        ]
        let entries =
            adminRequest == SettingsRequest() ? [] : [AuditEntry(.meshConfigured, "settings", details: details)]
        return try await self.audit.recording(entries) { try await self.runtime.settings(adminRequest) }
    }

    /// Gives away what is here before it goes, so that the others have a quorum without it.
    func leave(within waitLimit: Duration?, isForced: Bool) async throws {
        try await self.audit.recording([AuditEntry(.memberLeft, self.facts.name, details: ["force": .bool(isForced)])])
        {
            guard !isForced, self.state.phase == .ready else { return }
            self.state.isGoing = true
            do { try await self.runtime.giveAway(within: waitLimit ?? Self.leaveTimeout) } catch {
                self.state.isGoing = false
                throw error
            }
        }
        self.state.askToLeave(because: "requested through the API")
    }
}
