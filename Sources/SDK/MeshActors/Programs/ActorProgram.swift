/// A description of work with actors. Nothing happens until an ``ActorInterpreter`` runs it.
///
/// ```swift
/// let program = ActorProgram.spawn("visits") { Counter() }.flatMap { counter in
///     counter.tell(1).flatMap { counter.ask(2) }
/// }
/// let total = try await system.run(program)
/// ```
public struct ActorProgram<Value: Sendable>: Sendable {
    let last: ProgramStep

    /// A program that only returns `value`.
    public static func just(_ value: Value) -> Self { Self(last: ProgramStep(.transform { _ in value })) }

    /// Returns a program that transforms this one's result.
    public func map<New: Sendable>(_ transform: @escaping @Sendable (Value) throws -> New) -> ActorProgram<New> {
        ActorProgram<New>(
            last: ProgramStep(.transform { try transform(try cast($0, at: "program")) }, after: self.last))
    }

    /// Returns a program that continues with the one that `next` makes of this one's result.
    public func flatMap<New: Sendable>(
        _ next: @escaping @Sendable (Value) throws -> ActorProgram<New>
    ) -> ActorProgram<New> {
        ActorProgram<New>(last: ProgramStep(.bind { try next(try cast($0, at: "program")).last }, after: self.last))
    }

    /// A program that starts a top-level actor.
    public static func spawn<Behavior: ActorBehavior>(
        _ name: String, _ make: @escaping @Sendable () -> Behavior
    ) -> Self where Value == ActorAddress<Behavior> {
        let spawn = ActorOperation.spawn(name: name) { try await $0.spawn(name, make).path }
        return ActorProgram<String>(spawn).map { ActorAddress($0) }
    }

    /// A program that finds the actor at a path, and fails if there is none.
    public static func lookup<Behavior: ActorBehavior>(
        _ path: String, as _: Behavior.Type
    ) -> Self where Value == ActorAddress<Behavior> {
        ActorProgram<String>(.lookup(path: path)).map { ActorAddress($0) }
    }
}

extension ActorProgram {
    init(_ operation: ActorOperation) { self.last = ProgramStep(.perform(operation)) }
}

/// The typed path of an actor. Its methods return programs.
public struct ActorAddress<Behavior: ActorBehavior>: Hashable, Sendable {
    /// The actor's path.
    public let path: String

    /// Creates the address of a path.
    public init(_ path: String) { self.path = path }

    /// A program that sends a message.
    public func tell(_ message: Behavior.Message) -> ActorProgram<Void> {
        ActorProgram(.tell(path: self.path, message: message))
    }

    /// A program that sends a message and returns the reply.
    public func ask(_ message: Behavior.Message, timeout: Duration = .seconds(30)) -> ActorProgram<Behavior.Reply> {
        ActorProgram(.ask(path: self.path, message: message, timeout: timeout))
    }

    /// A program that stops the actor. Its queued asks fail, and its queued tells become dead letters.
    public func stop() -> ActorProgram<Void> { ActorProgram(.stop(path: self.path)) }

    /// A program that stops the actor. With `draining`, the actor handles its queued messages first.
    public func stop(draining: Bool) -> ActorProgram<Void> {
        draining ? ActorProgram(last: ProgramStep(.drain(path: self.path))) : self.stop()
    }
}

extension ActorRef {
    /// The address of this actor, for use in a program.
    public var address: ActorAddress<Behavior> { ActorAddress(self.path) }
}

/// The last step of a program, linked to those before it.
///
/// Unchecked: `previous` changes only in the deinitializer of the step's last owner.
final class ProgramStep: @unchecked Sendable {
    enum Action {
        case perform(ActorOperation)
        case drain(path: String)
        case transform(@Sendable (any Sendable) throws -> any Sendable)
        case bind(@Sendable (any Sendable) throws -> ProgramStep)
    }

    let action: Action
    private(set) var previous: ProgramStep?

    init(_ action: Action, after previous: ProgramStep? = nil) {
        self.action = action
        self.previous = previous
    }

    /// Releases the list in a loop, since recursion would overflow the stack for a long program.
    deinit {
        var step = self.previous.take()
        while isKnownUniquelyReferenced(&step) { step = step?.previous.take() }
    }
}
