internal import Synchronization

/// One thing that an ``ActorProgram`` does.
public enum ActorOperation: Sendable, CustomStringConvertible {
    /// Starts a top-level actor, which `start` does on a system. The result is its path.
    case spawn(name: String, start: @Sendable (ActorSystem) async throws -> String)
    /// Finds an actor. The result is its path.
    case lookup(path: String)
    /// Sends a message. The result is `()`.
    case tell(path: String, message: any Sendable)
    /// Sends a message. The result is the reply.
    case ask(path: String, message: any Sendable, timeout: Duration)
    /// Stops an actor. The result is `()`.
    case stop(path: String)

    /// The operation in one line, such as `tell /mock/visits 1`.
    public var description: String {
        switch self {
        case .spawn(let name, _): "spawn \(name)"
        case .lookup(let path): "lookup \(path)"
        case .tell(let path, let message): "tell \(path) \(message)"
        case .ask(let path, let message, _): "ask \(path) \(message)"
        case .stop(let path): "stop \(path)"
        }
    }
}

/// Runs programs. ``ActorSystem`` does so with real actors, and ``MockInterpreter`` without any.
public protocol ActorInterpreter: Sendable {
    /// Performs one operation and returns its result.
    func perform(_ operation: ActorOperation) async throws -> any Sendable

    /// Stops an actor after it has handled its queued messages.
    ///
    /// This is no ``ActorOperation``, because a new case would break the `switch` of each existing interpreter.
    func drain(path: String) async throws
}

extension ActorInterpreter {
    /// Fails, because a plain stop in its place would lose the queued messages.
    public func drain(path: String) async throws {
        throw ActorError(.invalidArgument, path: path, "\(Self.self) needs a method drain(path:) for stop(draining:)")
    }

    /// Runs a program to its end or its first error. The stack does not grow with the program's length.
    public func run<Value>(_ program: ActorProgram<Value>) async throws -> Value {
        var pending = sequence(first: program.last, next: \.previous).map(\.action)
        var value: any Sendable = ()
        while let action = pending.popLast() {
            try Task.checkCancellation()
            switch action {
            case .perform(let operation): value = try await self.perform(operation)
            case .drain(let path):
                try await self.drain(path: path)
                value = ()
            case .transform(let transform): value = try transform(value)
            case .bind(let next): pending += sequence(first: try next(value), next: \.previous).map(\.action)
            }
        }
        return try cast(value, at: "program")
    }
}

extension ActorSystem: ActorInterpreter {
    /// Performs one operation on this system's actors. To stop an actor that does not exist is no error.
    public func perform(_ operation: ActorOperation) async throws -> any Sendable {
        func find(_ path: String) throws -> Cell {
            guard let cell = self.cell(at: path) else {
                throw ActorError(.notFound, path: path, "no actor has this path")
            }
            return cell
        }

        switch operation {
        case .spawn(_, let start): return try await start(self)
        case .lookup(let path): return try find(path).path
        case .tell(let path, let message):
            let cell = try find(path)
            try await cell.complete(try cell.post(message), of: message, timeout: .seconds(30))
        case .ask(let path, let message, let timeout): return try await find(path).reply(to: message, timeout: timeout)
        case .stop(let path): await self.cell(at: path)?.stop(draining: false)
        }
        return ()
    }

    /// Stops an actor after it has handled its queued messages. It is no error if the actor does not exist.
    public func drain(path: String) async throws { await self.cell(at: path)?.stop(draining: true) }
}

/// Runs programs without actors, for tests. It records the operations, and answers asks with a closure.
///
/// An actor that a program spawns gets the path `/mock/NAME`. Every lookup succeeds.
public final class MockInterpreter: ActorInterpreter {
    private let log = Mutex<[ActorOperation]>([])
    private let drained = Mutex<[String]>([])
    private let reply: @Sendable (String, any Sendable) throws -> any Sendable

    /// Creates an interpreter whose `reply` gets the path and the message of each ask.
    public init(
        reply: @escaping @Sendable (_ path: String, _ message: any Sendable) throws -> any Sendable = { _, _ in () }
    ) {
        self.reply = reply
    }

    /// The operations so far, in order.
    public var operations: [ActorOperation] { self.log.withLock { $0 } }

    /// The paths of the stops among ``operations`` that drain, in order.
    public var drainedPaths: [String] { self.drained.withLock { $0 } }

    /// Records a stop that drains.
    public func drain(path: String) async throws {
        self.log.withLock { $0.append(.stop(path: path)) }
        self.drained.withLock { $0.append(path) }
    }

    /// Records one operation and returns its result.
    public func perform(_ operation: ActorOperation) throws -> any Sendable {
        self.log.withLock { $0.append(operation) }
        return switch operation {
        case .spawn(let name, _): "/mock/\(name)"
        case .lookup(let path): path
        case .ask(let path, let message, _): try self.reply(path, message)
        case .tell, .stop: ()
        }
    }
}
