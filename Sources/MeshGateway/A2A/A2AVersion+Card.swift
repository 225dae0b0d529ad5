internal import MeshAPI
internal import MeshAgents

extension A2AVersion {
    /// A card of 1.0 must not have the fields of 0.3, so each version has its own.
    func card(of agent: AgentContract, at url: String) -> JSONValue {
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
            "capabilities": ["streaming": true, "pushNotifications": true], "skills": [skill],
            "defaultInputModes": modes(agent.inputSchema), "defaultOutputModes": modes(agent.outputSchema),
        ]
        switch self {
        case .current:
            card["supportedInterfaces"] = [
                interface("JSONRPC", .current), interface("HTTP+JSON", .current), interface("JSONRPC", .legacy),
            ]
            card["securitySchemes"] = ["bearer": ["httpAuthSecurityScheme": ["scheme": "Bearer"]]]
            card["securityRequirements"] = [["schemes": ["bearer": ["list": []]]]]
        case .legacy:
            (card["url"], card["preferredTransport"], card["protocolVersion"]) = (.string(url), "JSONRPC", "0.3.0")
            card["securitySchemes"] = ["bearer": ["type": "http", "scheme": "bearer"]]
            card["security"] = [["bearer": []]]
        }
        return .object(card)
    }
}
