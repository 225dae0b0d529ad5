internal import MeshAPI
public import MeshActors

/// A call of an actor's method. Its stored properties are the arguments.
public protocol ActorCall<Actor>: Codable, Sendable {
    /// The actor that has the method.
    associatedtype Actor: ActorInterface
    /// What the method returns.
    associatedtype Reply: Codable & Sendable

    /// The method's name. The default for `AddItem` is `addItem`.
    static var name: String { get }
}

/// A method of a ``TypedActor``.
///
/// ```swift
/// struct Credit: ActorMethod {
///     var amount: Int
///
///     func run(_ context: inout Account.Context) -> Int {
///         context.state.balance += amount
///         return context.state.balance
///     }
/// }
/// ```
///
/// If `run` throws, the turn changes and sends nothing. An ``ActorRefusal`` is final, and any other error is retried.
public protocol ActorMethod<Actor>: ActorCall where Actor: TypedActor {
    /// The actor that has the method.
    associatedtype Actor
    /// What the method returns.
    associatedtype Reply

    /// What the method does, for people and models.
    static var description: String { get }
    /// The JSON Schema of the arguments. Nil derives it. Give one if `init(from:)` accepts more than one form.
    static var inputSchema: JSONValue? { get }
    /// Whether it changes and sends nothing, so that a call needs no write to the log. A change is the refusal `read_only`.
    static var isReadOnly: Bool { get }
    /// Whether a browser's token may call it. All other methods are closed to tokens.
    static var isForBrowsers: Bool { get }

    /// Executes one turn.
    func run(_ context: inout TypedActorContext<Actor>) async throws -> Reply
}

/// A method that returns nothing.
public protocol ActorCommand<Actor>: ActorMethod where Reply == NoReply {
    /// The actor that has the method.
    associatedtype Actor

    /// Executes one turn.
    func run(_ context: inout TypedActorContext<Actor>) async throws
}

extension ActorCall {
    /// The type's name with a small first letter.
    public static var name: String {
        let name = "\(Self.self)".prefix { $0 != "<" }
        return name.prefix(1).lowercased() + name.dropFirst()
    }

    static func checkedName() throws(ActorError) -> String {
        let name = self.name
        guard isMethodName(name) else {
            throw ActorError(
                .invalidArgument, path: Actor.path,
                "the name of \(Self.self) must have 1 to 64 letters, digits and '_', and not begin with a digit")
        }
        return name
    }

    func arguments(isChecked: Bool = true) throws -> ExactJSON {
        var what: String { "the call of \(Self.name)" }
        let arguments = try ExactJSON(unchecked: self, as: what)
        guard arguments.object != nil else {
            throw AgentError(.invalidArgument, "\(what) is not encoded as an object", hint: "make it a struct")
        }
        if isChecked { try arguments.check(isFormOf: self, as: what) }
        return arguments
    }

    /// The call as the body of a message.
    func body() throws -> ExactJSON { ["$method": .string(try Self.checkedName()), "args": try self.arguments()] }
}

func isMethodName(_ name: String) -> Bool {
    1...64 ~= name.utf8.count && name.first?.isNumber == false
        && name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") }
}

extension ActorMethod {
    /// An empty text.
    public static var description: String { "" }
    /// Nil.
    public static var inputSchema: JSONValue? { nil }
    /// False.
    public static var isReadOnly: Bool { false }
    /// False.
    public static var isForBrowsers: Bool { false }
}

extension ActorCommand {
    /// Executes the turn, and replies with `null`.
    @_disfavoredOverload
    public func run(_ context: inout TypedActorContext<Actor>) async throws -> NoReply {
        let _: Void = try await self.run(&context)
        return NoReply()
    }
}
