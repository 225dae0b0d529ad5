internal import MeshAPI
internal import MeshAgents
internal import MeshCore

extension A2AAgent {
    /// Has nothing but what the request has named.
    var publicCard: JSONValue { self.card(of: AgentContract(name: self.name)) }

    func card() throws -> JSONValue {
        let agent = try self.service.agent(self.name)
        guard agent.invocable else { throw MeshError(.notFound, "\(agent.name) is a background task, and has no card") }
        return self.card(of: agent)
    }

    /// A card of 1.0 must not have the fields of 0.3, so each version has its own.
    private func card(of agent: AgentContract) -> JSONValue {
        let url = "\(self.origin)/a2a/\(agent.name)"
        func modes(_ schema: JSONValue) -> JSONValue {
            if schema["type"] == "string" { return ["text/plain"] }
            return schema == [:] ? ["text/plain", "application/json"] : ["application/json", "text/plain"]
        }
        func interface(_ binding: JSONValue, _ version: A2AVersion) -> JSONValue {
            ["url": .string(url), "protocolBinding": binding, "protocolVersion": .string(version.rawValue)]
        }
        let name = JSONValue.string(agent.name)
        let description = JSONValue.string(agent.description.isEmpty ? "The agent \(agent.name)." : agent.description)
        let tags = JSONValue.array((agent.tags.isEmpty ? [agent.kind.lowercased()] : agent.tags).map(JSONValue.string))
        let skill: JSONValue = ["id": name, "name": name, "description": description, "tags": tags]
        var card: [String: JSONValue] = [
            "name": name, "description": description, "version": .string(agent.version ?? "0.0.0"),
            "skills": [skill],
            "defaultInputModes": modes(agent.inputSchema), "defaultOutputModes": modes(agent.outputSchema),
        ]
        switch self.version {
        case .current:
            card["capabilities"] = ["streaming": true, "pushNotifications": true, "extendedAgentCard": true]
            card["supportedInterfaces"] = [
                interface("JSONRPC", .current), interface("HTTP+JSON", .current), interface("JSONRPC", .legacy),
            ]
            card["securitySchemes"] = ["bearer": ["httpAuthSecurityScheme": ["scheme": "Bearer"]]]
            card["securityRequirements"] = [["schemes": ["bearer": ["list": []]]]]
        case .legacy:
            card["capabilities"] = ["streaming": true, "pushNotifications": true]
            card["supportsAuthenticatedExtendedCard"] = true
            (card["url"], card["preferredTransport"], card["protocolVersion"]) = (.string(url), "JSONRPC", "0.3.0")
            card["securitySchemes"] = ["bearer": ["type": "http", "scheme": "bearer"]]
            card["security"] = [["bearer": []]]
        }
        return .object(card)
    }
}
