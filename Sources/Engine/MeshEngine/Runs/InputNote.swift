internal import MeshAPI
internal import MeshJournal

/// An SDK's note on what the JSON of an input lacks. It travels among the run's variables, and only a worker reads it.
enum InputNote {
    static let key = "$exact"

    /// With this note in place of any other.
    static func variables(_ variables: [String: JSONValue], with note: JSONValue?) -> [String: JSONValue] {
        var variables = variables
        variables[Self.key] = note
        return variables
    }
}

extension Engine {
    /// An agent that is not in the catalog may be a function of an earlier deploy.
    func readsNotes(_ name: String) -> Bool {
        guard let agent = self.agent(name) else { return true }
        return agent.contract.kind == StoredAgent.functionKind
    }
}
