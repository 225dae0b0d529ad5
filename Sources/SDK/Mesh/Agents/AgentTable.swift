internal import MeshAPI
internal import MeshPlacement

/// Agents by name, with all that they call.
struct AgentTable: Sendable {
    private(set) var agents: [String: any Agent] = [:]

    init() {}

    /// A name may occur once in `listed`. The same agent may be a callee any number of times.
    init(_ listed: [any Agent], callees: [any Agent] = []) throws(AgentError) {
        var names: Set<String> = []
        for agent in listed where !names.insert(agent.name).inserted { throw Self.duplicate(agent.name) }
        var pending = listed + callees
        while let agent = pending.popLast() {
            try Self.check(name: agent.name)
            guard !(agent is any Reference) else { continue }
            guard let known = self.agents.updateValue(agent, forKey: agent.name) else {
                pending += agent.callees
                continue
            }
            // Agents are not Equatable. Their descriptions differ if their types or stored properties do.
            if String(reflecting: known) == String(reflecting: agent) { continue }
            guard Self.describe(known) == Self.describe(agent) else { throw Self.duplicate(agent.name) }
        }
    }

    /// A description with sorted dictionaries and sets, whose order differs even between equal values.
    private static func describe(_ value: Any, depth: Int = 0) -> String {
        let mirror = Mirror(reflecting: value)
        let style: Mirror.DisplayStyle? = mirror.displayStyle
        let isOpaque = style == Mirror.DisplayStyle.class || mirror.children.isEmpty || value is any AnyFlow
        guard depth < 64, !isOpaque else { return String(reflecting: value) }
        var parts: [String] = []
        for child in mirror.children {
            let label: String = child.label ?? ""
            parts.append(label + ": " + Self.describe(child.value, depth: depth + 1))
        }
        if style == Mirror.DisplayStyle.dictionary || style == Mirror.DisplayStyle.set { parts.sort() }
        return String(reflecting: mirror.subjectType) + "(" + parts.joined(separator: ", ") + ")"
    }

    static func check(name: String) throws(AgentError) {
        guard !ActorDefinition.isDottedName(name) else { return }
        throw AgentError(
            .invalidArgument, "'\(name.prefix(64))' is not a valid name for an agent",
            hint: "give it a `name` of up to 63 letters, digits and '_.-', beginning with a letter or a digit")
    }

    private static func duplicate(_ name: String) -> AgentError {
        AgentError(.duplicateName, "two agents have the name '\(name)'", hint: "give one of them another `name`")
    }
}
