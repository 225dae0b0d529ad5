internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal

extension A2AAgent {
    /// Has nothing but what the request has named.
    func publicCard(for version: A2AVersion?) -> JSONValue {
        self.card(of: AgentContract(name: self.name), for: version)
    }

    func card(for version: A2AVersion?) throws -> JSONValue {
        let agent = try self.service.agent(self.name)
        guard agent.invocable else { throw MeshError(.notFound, "\(agent.name) is a background task, and has no card") }
        return self.card(of: agent, for: version)
    }

    /// Clients of both versions ask for the card without naming one, and then get the fields of both. The schema of 1.0
    /// allows no others, so a client that names it gets only its own.
    private func card(of agent: AgentContract, for version: A2AVersion?) -> JSONValue {
        let url = JSONValue.string("\(self.origin)/a2a/\(agent.name)")
        func modes(_ schema: JSONValue) -> [String] {
            if schema["type"] == "string" { return ["text/plain"] }
            return schema == [:] ? ["text/plain", "application/json"] : ["application/json", "text/plain"]
        }
        let values = modes(agent.inputSchema)
        let inputs = values + A2AFile.types(for: agent).filter { !values.contains($0) }
        let name = JSONValue.string(agent.name)
        let description = JSONValue.string(agent.description.isEmpty ? "The agent \(agent.name)." : agent.description)
        let tags = JSONValue.array((agent.tags.isEmpty ? [agent.kind.lowercased()] : agent.tags).map(JSONValue.string))
        let whole: [String: JSONValue] = ["id": name, "name": name, "description": description, "tags": tags]
        let skills = agent.cardSkills.isEmpty ? [whole] : agent.cardSkills.map { $0.fields(defaults: whole) }
        var card: [String: JSONValue] = [
            "name": name, "description": description, "version": .string(agent.version ?? "0.0.0"),
            "skills": .array(skills.map { .object($0) }),
            "defaultInputModes": .array(inputs.map(JSONValue.string)),
            "defaultOutputModes": .array(modes(agent.outputSchema).map(JSONValue.string)),
        ]
        var capabilities: [String: JSONValue] = ["streaming": true, "pushNotifications": true]
        // HTTP+JSON of 0.3 has this form too, so each version's card has it.
        var scheme: [String: JSONValue] = ["httpAuthSecurityScheme": ["scheme": "Bearer"]]
        let bindings: [JSONValue] = ["JSONRPC", "HTTP+JSON"]
        if version != .legacy {
            capabilities["extendedAgentCard"] = true
            let interfaces = [A2AVersion.current, .legacy].flatMap { version in
                bindings.map { binding -> JSONValue in
                    ["url": url, "protocolBinding": binding, "protocolVersion": .string(version.rawValue)]
                }
            }
            card["supportedInterfaces"] = .array(interfaces)
            card["securityRequirements"] = [["schemes": ["bearer": ["list": []]]]]
        }
        if version != .current {
            (card["url"], card["preferredTransport"], card["protocolVersion"]) = (url, "JSONRPC", "0.3.0")
            card["additionalInterfaces"] = .array(bindings.map { ["url": url, "transport": $0] })
            card["supportsAuthenticatedExtendedCard"] = true
            (scheme["type"], scheme["scheme"]) = ("http", version == nil ? "Bearer" : "bearer")
            card["security"] = [["bearer": []]]
        }
        (card["capabilities"], card["securitySchemes"]) = (.object(capabilities), ["bearer": .object(scheme)])
        return .object(card)
    }
}

extension CardSkill {
    /// A2A requires a description and tags, so a skill without them gets those of its agent.
    fileprivate func fields(defaults: [String: JSONValue]) -> [String: JSONValue] {
        var fields = defaults
        (fields["id"], fields["name"]) = (.string(self.id), .string(self.name))
        if let description = self.description, !description.isEmpty { fields["description"] = .string(description) }
        if !self.tags.isEmpty { fields["tags"] = .array(self.tags.map(JSONValue.string)) }
        if !self.examples.isEmpty { fields["examples"] = .array(self.examples.map(JSONValue.string)) }
        return fields
    }
}
