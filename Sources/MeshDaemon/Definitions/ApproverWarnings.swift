internal import MeshAPI
internal import MeshJournal
internal import MeshPlacement

extension ActorDefinition {
    /// A question waits in vain for a key whose name is misspelled. A team learns nothing of other teams' keys.
    func approverWarnings(keys: @autoclosure () -> [ActorDefinition]) -> [String] {
        guard case .named(_, let spec) = self.handler, spec.contains(#""approvers""#.utf8) else { return [] }
        let names = keys().compactMap(\.json).filter { key in
            key["revoked"] == nil && (self.team == nil || key["namespace"]?.string ?? self.team == self.team)
        }.compactMap { $0["name"]?.string }
        // A JWT's subject is unknown until it calls.
        return Self.approvers(in: self.json ?? .null).sorted().filter { pattern in
            !pattern.contains(":") && !names.contains { Caller.matches($0, pattern) }
        }.map { "no API key matches the approver '\($0)'; create one, or correct the name before runs wait for it" }
    }

    private static func approvers(in json: JSONValue) -> Set<String> {
        let own = Set((json["approvers"]?.array ?? []).compactMap(\.string))
        let data = ["body", "context", "input", "input_schema", "output_schema", "parameters"]
        let parts = json.array ?? json.object?.filter { !data.contains($0.key) }.map(\.value) ?? []
        return parts.reduce(own) { $0.union(self.approvers(in: $1)) }
    }
}
