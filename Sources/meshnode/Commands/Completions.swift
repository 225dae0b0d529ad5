internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import MeshJournal

// Words that only the node knows. A shell waits for them, so whatever fails completes to nothing, soon.

extension CompletionKind {
    /// Names of members.
    static let members = CompletionKind.custom { _, _, _ async in
        struct Members: Decodable { var members: [MemberView] }
        return await words("/v1/members") { (view: Members) in view.members.map(\.name) }
    }

    /// Names of agents.
    static let agents = CompletionKind.custom { _, _, _ async in
        await words("/v1/agents") { (view: AgentsCommand.List) in view.agents.map(\.name) }
    }

    /// Names of the latest sessions.
    static let sessions = CompletionKind.custom { _, _, _ async in
        await words("/v1/sessions?limit=200") { (view: SessionsListCommand.List) in
            Set(view.sessions.compactMap { $0["session"]?.string }).filter { $0 == printable($0) }.sorted()
        }
    }

    /// Names of definitions.
    static let definitions = CompletionKind.custom { _, _, _ async in
        await words("/v1/definitions") { (view: DefinitionList) in view.definitions.map(\.name) }
    }
}

/// Asks the node of the environment: what was typed so far cannot be relied on.
private func words<View: Decodable & Sendable>(
    _ path: String, _ names: @escaping @Sendable (View) -> [String]
) async -> [String] {
    do {
        let address = try NodeAddress(
            node: nil, data: nil, tokenFile: nil, environment: ProcessInfo.processInfo.environment)
        let answer = try await NodeAPI(address).request("GET", path, timeout: .seconds(1))
        return names(try JSON.decode(View.self, from: answer.body))
    } catch {
        return []
    }
}
