/// An actor that always exists: each path that matches its pattern has a state, and a message activates it.
///
/// The same type runs in a ``VirtualActorRegistry`` and on a mesh. The value itself holds only what all paths share, such
/// as clients and settings. A turn's state, messages and timers take effect together, and only if it does not throw.
///
/// ```swift
/// struct Cart: VirtualActor {
///     static let path = "/carts/{user}"
///     let initialState: [String] = []
///
///     func receive(_ item: String, context: inout Context) -> Int {
///         context.state.append(item)
///         return context.state.count
///     }
/// }
/// ```
public protocol VirtualActor: Sendable {
    /// What the actor receives.
    associatedtype Message: Codable & Sendable
    /// What it answers. Use ``NoReply`` if there is nothing to say.
    associatedtype Reply: Codable & Sendable
    /// What is stored for each path.
    associatedtype State: Codable & Sendable
    /// The context of this type of actor.
    typealias Context = VirtualActorContext<Self>

    /// The pattern of its paths: literal segments and `{placeholders}`.
    static var path: String { get }
    /// The name of its definition on a mesh. The default for `ShoppingCart` is `shopping-cart`.
    static var name: String { get }
    /// How many messages may wait for one path. The default is 10,000.
    static var mailboxLimit: Int { get }
    /// The time limit of a turn on a mesh, and its retries. The default is no limit, and no retry after an error.
    static var turnPolicy: TurnPolicy { get }

    /// The state of a path that has none stored.
    var initialState: State { get }

    /// Handles one message.
    func receive(_ message: Message, context: inout VirtualActorContext<Self>) async throws -> Reply
    /// Handles a timer that an earlier turn has set.
    func timerFired(_ name: String, context: inout VirtualActorContext<Self>) async throws
    /// Handles the notice that a message of an earlier turn could not be delivered.
    func sendFailed(_ reason: String, context: inout VirtualActorContext<Self>) async throws
}

extension VirtualActor {
    /// The type's name in lower case, with hyphens between its words.
    public static var name: String { definitionName(of: Self.self) }
    /// 10,000 messages.
    public static var mailboxLimit: Int { 10_000 }
    /// No limit, and no retry.
    public static var turnPolicy: TurnPolicy { TurnPolicy() }

    /// Does nothing in a registry. In a worker it throws, so that the tick becomes a dead letter.
    public func timerFired(_ name: String, context: inout VirtualActorContext<Self>) async throws {
        guard context.isInWorker else { return }
        throw ActorError(
            .notFound, path: context.path, "the timer '\(name)' has fired, but \(Self.self) has no timerFired method")
    }

    /// Does nothing.
    public func sendFailed(_ reason: String, context: inout VirtualActorContext<Self>) async throws {}

    /// Returns the path with one key for each placeholder, percent-encoded.
    public static func path(for keys: [String]) throws(ActorError) -> String {
        try PathPattern(self.path).path(for: keys)
    }
}

/// The type's name in lower case, with hyphens between its words.
package func definitionName(of type: Any.Type) -> String {
    var name = ""
    var isInWord = false
    for character in "\(type)".prefix(while: { $0 != "<" }) where character.isASCII {
        if isInWord, character.isUppercase || character == "_" { name.append("-") }
        if character != "_" { name += character.lowercased() }
        isInWord = character.isLowercase || character.isNumber
    }
    return name
}

/// The reply of a virtual actor that has nothing to say. Its JSON is `null`.
public struct NoReply: Codable, Hashable, Sendable {
    /// Creates the value.
    public init() {}
    /// Accepts any value.
    public init(from decoder: any Decoder) {}
    /// Writes `null`.
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encodeNil()
    }
}

/// What starts a turn of a virtual actor, apart from its own messages.
enum Notice: Sendable {
    /// In process, `serial` tells a timer from a later one of the same name.
    case timer(String, serial: Int = 0)
    case sendFailed(String)
}

extension VirtualActor {
    func handle(_ notice: Notice, context: inout Context) async throws {
        switch notice {
        case .timer(let name, _): try await self.timerFired(name, context: &context)
        case .sendFailed(let reason): try await self.sendFailed(reason, context: &context)
        }
    }
}
