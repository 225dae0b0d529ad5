internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

extension Envelope {
    private static let runPrefix = "/meshnode/run/"

    /// The members of `message.caller` that are texts, with their names.
    var callerTexts: [(name: String, text: String?)] {
        guard self.caller?.isActor == true else {
            return [("name", self.caller?.name), ("user", self.caller?.user?.name)]
        }
        let sender = self.message.sender
        return [
            sender.hasPrefix(Self.runPrefix)
                ? ("run", String(sender.trimmingPrefix(Self.runPrefix))) : ("actor", sender)
        ]
    }
}

extension TurnFailure {
    /// For a token's message that was accepted while the actor had other code.
    static func closedToBrowsers(_ path: ActorPath) -> TurnFailure {
        var error = MeshError(.handlerFailed, "the method of \(path) is no longer open to browsers", accepted: .yes)
        error.cause = HandlerCause(code: "forbidden", details: "", isRefusal: true)
        return .refused(error, as: .refusal)
    }
}
