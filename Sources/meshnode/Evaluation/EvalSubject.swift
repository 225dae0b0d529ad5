internal import MeshAPI
internal import MeshAgents
internal import MeshClient
internal import MeshDocuments
internal import MeshJournal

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
            guard let contract = try await EvalRunner.patiently({ try await client.contract(of: parts[0]) }) else {
                throw CancellationError()
            }
            self.hasAppliedModel = contract.kind == AgentDefinitions.kind
            // The node may start one on demand.
            if contract.workers == 0 { warn("no worker serves \(contract.name) now; the cases wait for one") }
            return
        }
        let body: JSONValue = ["definition": .string(try Self.definition(inFile: text))]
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

    /// The only agent or flow among a file's definitions, on the lines that it has in the file.
    private static func definition(inFile path: String) throws -> String {
        guard !path.hasSuffix(".py") else {
            throw CommandFailure(
                "\(path) is a worker's code", hint: "start the worker, and give its agent's name", status: .usage)
        }
        let text = try readText(path, limit: DocumentParser.bytesMax)
        guard let parts = try? DocumentParser.parse(Array(text.utf8)), parts.count > 1 else { return text }
        let agents = parts.filter { AgentDefinitions.kinds.contains($0.document.written["kind"]?.string ?? "") }
        guard agents.count == 1 else {
            throw CommandFailure(
                "\(path) defines \(agents.count) agents or flows", hint: "put the one to evaluate in a file of its own",
                status: .usage)
        }
        warn("only the agent or flow of \(path) is evaluated; it uses the applied versions of the other definitions")
        return String(repeating: "\n", count: agents[0].firstLine) + agents[0].text
    }
}
