internal import MeshAPI

/// The issue of a tracker that a run works on, as the API shows it.
package struct RunTicket: Codable, Sendable {
    var title: String
    var url: String?
}

extension RunHistory {
    /// Any caller can send a `context`, so only the owners of channels' runs are believed.
    var ticket: RunTicket? {
        guard let origin = self.variables["channel"], ["gitea", "github"].contains(origin["type"]?.string),
            self.record.owner.map({ $0 == Caller.namespace(in: $0).map { $0 + "/node:channels" } }) ?? true,
            case let shown = self.record.redactor.redact(origin), let title = shown["title"]?.string
        else { return nil }
        return RunTicket(title: title, url: shown["url"]?.string)
    }
}
