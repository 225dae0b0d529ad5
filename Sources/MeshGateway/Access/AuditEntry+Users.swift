internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshPlacement
internal import MeshRuns
internal import MeshWorkers

extension AuditEntry {
    /// Nothing can erase the log, so an entry names an end user's actor only by its class and a digest of its path.
    mutating func hideUsersActors(among definitions: DefinitionTable) {
        func hidden(_ text: String) -> String {
            guard text.hasPrefix("/"), let start = try? ActorPath.prefix(text) else { return text }
            let personal = definitions.actors.first {
                start.hasPrefix($0.path.prefix) && start != $0.path.prefix && $0.userTemplate != nil
            }
            return personal.map { "\($0.path)#\(digest(start).prefix(16))" } ?? text
        }
        self.subject = hidden(self.subject)
        for name in ["prefix", "actor"] {
            if let text = self.details[name]?.string { self.details[name] = .string(hidden(text)) }
        }
    }
}
