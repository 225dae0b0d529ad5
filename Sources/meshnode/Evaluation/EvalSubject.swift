internal import MeshAPI
internal import MeshAgents
internal import MeshClient
internal import MeshCore
internal import MeshDocuments

/// What `eval` runs the cases with: an applied agent, a version of its workers, or a file.
struct EvalSubject: Sendable {
    /// As the user has written it.
    let title: String
    let agent: String
    /// For the body of each request.
    private(set) var fields: [String: JSONValue] = [:]
    private(set) var hasAppliedModel = false

    init(_ text: String, _ client: RunClient) async throws {
        self.title = text
        guard text.contains("/") || [".yaml", ".yml", ".json"].contains(where: text.lowercased().hasSuffix) else {
            let parts = text.split(separator: "@", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
            self.agent = parts[0]
            if parts.count == 2 { self.fields["version"] = .string(parts[1]) }
            let contract = try await client.contract(of: parts[0])
            self.hasAppliedModel = contract.kind == AgentDefinitions.kind
            // The node may start one on demand.
            if contract.workers == 0 { warn("no worker serves \(contract.name) now; the cases wait for one") }
            return
        }
        let body: JSONValue = ["definition": .string(try readText(text, limit: DocumentParser.bytesMax))]
        let report = try await client.ask {
            try await $0.decoded(
                JSONValue.self, "/v1/drafts", method: "POST", headers: [("Content-Type", "application/json")],
                body: JSON.encode(body)
            ).value
        }
        guard report["valid"] == true, let name = report["name"]?.string else {
            let error = report["errors"]?.array?.first
            let line = error?["line"]?.integer.map { "line \($0): " } ?? ""
            throw CommandFailure(
                "\(text): \(line)\(error?["message"]?.text ?? "it defines no agent")",
                hint: error?["hint"]?.string ?? "",
                status: .usage)
        }
        (self.agent, self.fields["definition"]) = (name, body["definition"])
    }
}
