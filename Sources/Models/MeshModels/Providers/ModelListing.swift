/// Says how to list the models of a server that does not know the one that was asked for.
struct ModelListing {
    /// These clouds have no list beside the chat route.
    private static let cloudCommands = [
        (".azure.com", "az cognitiveservices account deployment list --name RESOURCE --resource-group GROUP"),
        ("aiplatform.googleapis.com", "gcloud ai model-garden models list"),
    ]
    /// The last part of a request's path, and what replaces it.
    private static let routes = [
        ("/api/chat", "/api/tags"), ("/api/embed", "/api/tags"), ("/chat/completions", "/models"),
        ("/responses", "/models"), ("/messages", "/models"), ("/embeddings", "/models"), ("/embed", "/info"),
        ("/v2/rerank", "/v1/models"), ("/rerank", "/models"),
    ]

    /// The URL of the refused request.
    let endpoint: Endpoint
    let access: ModelAccess
    /// The headers that the provider requires of every request.
    var headers: [String: String] = [:]

    /// It ends with a shell command, which names the key's variable but never has a secret.
    var hint: String {
        if let command = self.cloudCommand { return "list the models with: \(command)" }
        let path = self.endpoint.directory
        let (old, new) = Self.routes.first { path.hasSuffix($0.0) } ?? ("", "/models")
        let url = self.endpoint.replacingPath(path.dropLast(old.count) + new)
        var notes: [String] = []
        var headers = self.headers.map { "\($0): \($1)" }.sorted()
        if let credential = self.access.credential {
            var variable = "KEY"
            if case .key(.environment(let name)) = credential {
                variable = name
            } else {
                notes.append("the key or token in KEY")
            }
            let header = self.access.keyHeader
            headers.append("\(header): \(header.lowercased() == "authorization" ? "Bearer " : "")$\(variable)")
        }
        if !self.access.headers.values.isEmpty { notes.append("the definition's headers added") }
        if url.description != url.url { notes.append("the endpoint's whole path and query") }
        let condition = notes.isEmpty ? "" : ", with \(notes.joined(separator: " and ")),"
        let options = headers.map { "-H \"\($0)\" " }.joined()
        return "list the server's models\(condition) by running: curl \(options)'\(url)'"
    }

    private var cloudCommand: String? {
        let host = self.endpoint.host
        if host.hasPrefix("bedrock-runtime.") { return "aws bedrock list-foundation-models" }
        return Self.cloudCommands.first { host.hasSuffix($0.0) }?.1
    }
}

extension ModelCandidate {
    /// `hint`, followed by how to list the other models.
    func addingListing(to hint: String) -> String {
        guard let endpoint = self.endpoint else { return hint }
        return "\(hint); \(ModelListing(endpoint: endpoint, access: self.access, headers: self.provider.headers).hint)"
    }
}
