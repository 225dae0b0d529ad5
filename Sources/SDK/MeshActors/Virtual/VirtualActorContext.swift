/// One turn of a virtual actor. Its changes take effect when the turn ends without an error.
public struct VirtualActorContext<Actor: VirtualActor>: Sendable {
    /// The actor's path, such as `/carts/ann`.
    public let path: String
    /// The values of the pattern's placeholders, in order and decoded.
    public let keys: [String]
    /// The name or path of the sender, if it has one.
    public let sender: String?
    /// The stored state of this path.
    public var state: Actor.State {
        didSet { self.effects.stateChange = .replaced }
    }

    private let initialState: Actor.State
    let lifetime = TurnLifetime()
    var effects = Effects() {
        didSet { self.lifetime.logIfEnded(at: self.path) }
    }
    var isInWorker = false

    init(path: String, keys: [String], sender: String?, state: Actor.State, initialState: Actor.State) {
        self.path = path
        self.keys = keys
        self.sender = sender
        self.state = state
        self.initialState = initialState
    }

    /// The value of the pattern's last placeholder, such as `ann`. It is empty if there is none.
    public var key: String { self.keys.last ?? "" }

    /// Deletes the stored state, so that the path has the initial state again.
    public mutating func deleteState() {
        self.state = self.initialState
        self.effects.stateChange = .deleted
    }

    /// Sends a message to the actor of `type` with these keys.
    public mutating func send<Other: VirtualActor>(
        _ message: Other.Message, to type: Other.Type, _ keys: String..., after delay: Duration? = nil
    ) throws(ActorError) {
        try self.send(message, toPath: try type.path(for: keys), after: delay)
    }

    /// Sends a message to any path. On a mesh, the receiver may be written in another language.
    public mutating func send(
        _ message: some Encodable & Sendable, toPath path: String, after delay: Duration? = nil
    ) throws(ActorError) {
        try self.lifetime.check(at: self.path)
        try PathPattern.check(path: path)
        if let delay { try delay.check(least: .zero, at: self.path, "the delay of a message") }
        self.effects.messages.append(Effects.Message(path: path, body: message, delay: delay))
    }

    /// Sets or replaces a timer that fires once.
    public mutating func setTimer(_ name: String, after delay: Duration) throws(ActorError) {
        try delay.check(least: .zero, at: self.path, "the delay of the timer '\(name)'")
        try self.set(name, .after(delay))
    }

    /// Sets or replaces a timer that fires repeatedly, at most once a second.
    public mutating func setTimer(_ name: String, every interval: Duration) throws(ActorError) {
        try interval.check(least: .seconds(1), at: self.path, "the interval of the timer '\(name)'")
        try self.set(name, .every(interval))
    }

    /// Cancels a timer, if there is one of this name.
    public mutating func cancelTimer(_ name: String) {
        self.lifetime.logIfEnded(at: self.path)
        try? self.set(name, .canceled)
    }

    private mutating func set(_ name: String, _ timer: Effects.Timer) throws(ActorError) {
        try self.lifetime.check(at: self.path)
        self.effects.timers[try TimerName(name, at: self.path)] = timer
    }
}

/// What a turn of a virtual actor has done.
struct Effects {
    enum StateChange { case replaced, deleted }

    struct Message {
        let path: String
        let body: any Encodable & Sendable
        let delay: Duration?
    }

    enum Timer {
        case after(Duration)
        case every(Duration)
        case canceled
    }

    var stateChange: StateChange?
    var messages: [Message] = []
    var timers: [TimerName: Timer] = [:]
}
