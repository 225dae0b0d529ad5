internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

extension Envelope {
    /// The body for operators. That of a callback's error is stored in a binary form, and is shown as JSON.
    var shownBody: [UInt8] {
        guard case .failed(let error)? = self.callback?.outcome else { return self.message.body }
        return JSON.encode(AgentError(ofMessage: error))
    }
}
