extension Setting {
    /// How a wrong value is fixed: an example of a right one, as it is written where the wrong one stood.
    func fix(for origin: Origin) -> String {
        let example = Self.examples[self.name] ?? self.placeholder
        return switch origin {
        case .environment: "such as \(self.variable)=\(example)"
        default: "such as --\(self.name) \(example)"
        }
    }

    private static let examples = [
        "data": "/srv/meshnode", "name": "node-a", "bind": "0.0.0.0:7946", "advertise": "node-a.example:7946",
        "http": "127.0.0.1:7950, or none", "profile": "lan", "zone": "eu-1", "tag": "team=vision",
        "capability": "model=llama", "memory": "64MiB", "replicas": "3", "log-format": "json", "log-level": "info",
        "join": "node-b.example:7946", "max-connections": "10000", "definitions": "/etc/meshnode/definitions",
        "push-host": "10.0.0.0/8", "file-host": "files.internal", "sandbox-environment": "/opt/analysis",
        "token-file": "/etc/meshnode/join.token", "max-runs": "10000", "max-backlog": "100000",
        "run-retention": "24h", "session-retention": "90d", "no-replicas": "true", "max-active-actors": "50000",
        "public-url": "https://mesh.example", "cors-origin": "https://app.example",
        "jwt-jwks": "https://login.example/jwks.json", "jwt-audience-claim": "client_id", "a2a-names": "camel",
        "jwt-role-claim": "roles", "jwt-role": "staff=invoker", "jwt-namespace-claim": "groups",
        "jwt-namespace": "sales-team=sales", "jwt-subject-claim": "email", "oidc-client-id": "meshnode",
        "oidc-scope": "'openid profile groups'", "oidc-parameter": "access_type=offline", "oidc-token": "access",
        "plain-http": "true",
    ]
}
