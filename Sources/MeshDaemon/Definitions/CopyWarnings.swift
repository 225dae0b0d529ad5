internal import MeshAPI
internal import MeshJournal
internal import MeshPlacement

extension ActorDefinition {
    /// The copies of an agent's sessions wait in vain for a node whose name is misspelled.
    func copyWarnings(members: @autoclosure () -> [String]) -> [String] {
        guard case .named(_, let spec) = self.handler, spec.contains(#""copy_to""#.utf8),
            let node = self.json?["spec"]?["memory"]?["copy_to"]?["node"]?.string, !members().contains(node)
        else { return [] }
        return [
            "spec.memory.copy_to names the node '\(node)', which is no live member, so nothing is copied until it is one; "
                + "'meshnode members' lists the names"
        ]
    }
}
