internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// The runs that an actor's turn starts.
enum TurnStarts {
    struct Origin {
        var message: MessageID
        /// The actor's end user.
        var user: String?
        /// The mesh is past the version gate.
        var takesUsers = true
        var observer: (@Sendable (TurnStart) -> Void)?
        /// Nil for the admin token.
        var key: WorkerKey?
        var caller: Envelope.Caller?
    }

    private static let countMax = 256
    /// So many starters serve all actors.
    private static let starters: UInt64 = 64

    /// The messages that start the runs of an answer's `start`. The starter checks the agent, the input and the rights.
    static func sendings(
        _ list: [UInt8], of origin: Origin, at path: ActorPath
    ) throws(TurnFailure) -> [TurnAnswer.Sending] {
        guard let places = jsonElements(of: list), places.count <= Self.countMax else {
            throw .invalidAnswer("start of its answer must be a list of at most \(Self.countMax) items")
        }
        let number = Fingerprint(of: path.description.utf8).low % Self.starters
        guard let starter = try? ActorPath("/meshnode/starter/\(number)") else { preconditionFailure("not a path") }
        var sendings: [TurnAnswer.Sending] = []
        for (index, place) in places.enumerated() {
            var start: TurnStart
            do throws(JSONFields.Mistake) {
                start = try TurnStart(Array(list[place]), at: index, of: origin, by: path)
            } catch { throw .invalidAnswer("\(error)") }
            start.user = start.user ?? origin.user
            guard start.user == nil || origin.takesUsers else { throw .beforeGate("name a run's user") }
            origin.observer?(start)
            sendings.append(TurnAnswer.Sending(to: starter, start.body))
            // The leader adds the actor's life, and the starter hands that to the run.
            if start.onReply != nil || start.onError != nil { sendings[index].callbacks = Callbacks() }
        }
        return sendings
    }
}

/// One entry of an answer's `start`. It waits in the mailbox of a starter, so it is a stored format.
package struct TurnStart: Codable, Sendable {
    package var actor: String
    /// The id of the turn's message, and the entry's position.
    package var message: String
    package var index: Int
    package var key: WorkerKey?
    package var agent: String
    package var session: String?
    package var onReply: String?
    package var onError: String?
    /// The life that its callbacks are for, as an `ActorLife` writes it. The starter sets it.
    package var life: String?
    /// The run's end user.
    package var user: String?
    /// The note of the input, as JSON.
    package var exact: String?
    /// The credential that has sent the turn's message, and the user of a token.
    package var callerName: String?
    package var callerUser: String?
    /// How often the starter has put it off.
    package var tries = 0
    /// JSON, which follows the other fields on a line of its own.
    package var input: [UInt8] = []

    private enum CodingKeys: String, CodingKey {
        case life, user
        case actor, message, index, key, agent, session, onReply, onError, tries, exact
        case callerName, callerUser
    }

    package init?(body: [UInt8]) {
        guard let end = body.firstIndex(of: 0x0A), let head = try? JSON.decode(Self.self, from: Array(body[..<end]))
        else { return nil }
        self = head
        self.input = Array(body[(end + 1)...])
    }

    fileprivate init(_ text: [UInt8], at index: Int, of origin: TurnStarts.Origin, by actor: ActorPath)
        throws(JSONFields.Mistake)
    {
        let name = "start[\(index)] of its answer"
        var fields = try JSONFields(text, of: name)
        fields.dropNulls()
        guard let agent = try fields.string("agent", bytesMax: 256) else {
            throw JSONFields.Mistake("\(name) needs an agent")
        }
        self.actor = actor.description
        self.message = origin.message.description
        self.index = index
        (self.callerName, self.callerUser) = (origin.caller?.name, origin.caller?.user?.name)
        self.key = origin.key
        self.agent = agent
        self.session = try fields.string("session", bytesMax: 1_024)
        self.user = try fields.string("user", bytesMax: 256)
        guard self.user != "" else { throw JSONFields.Mistake("user of \(name) is empty") }
        self.input = fields.value("input") ?? Array("null".utf8)
        self.exact = fields.value("exact").map { String(decoding: $0, as: UTF8.self) }
        let callbacks = try fields.callbacks(of: name)
        self.onReply = callbacks?.onReply.map { String(decoding: $0, as: UTF8.self) }
        self.onError = callbacks?.onError.map { String(decoding: $0, as: UTF8.self) }
        try fields.end()
    }

    package var body: [UInt8] { JSON.encode(self) + [0x0A] + self.input }
}
