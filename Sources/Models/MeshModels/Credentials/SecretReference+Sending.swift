package import MeshAPI

extension SecretReference {
    /// Throws unless this node may send the secret to its destinations.
    package func check() throws(AgentError) {
        try SecretVault.check(self)
        for url in self.destinations where url.lowercased().hasPrefix("http:") {
            guard let proxy = NetworkSettings.current.proxy(for: url) else { continue }
            throw AgentError(
                .secretUnavailable, "\(self) would pass \(proxy) in clear text",
                hint: "use HTTPS, or add the host to the node's NO_PROXY")
        }
    }

    func value() throws(AgentError) -> String {
        try self.check()
        let value = try SecretVault.value(of: self)
        // A team could otherwise remove any text from the runs of others.
        if self.namespace == nil { Secrets.add(value) }
        return value
    }
}
