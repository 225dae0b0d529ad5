internal import FoundationEssentials

/// A virtual actor without its types, which executes turns of the worker protocol from JSON.
public struct AnyVirtualActor: Sendable {
    /// The name of its definition.
    public let name: String
    /// The pattern of its paths.
    public let path: String
    /// How many messages may wait for one path.
    public let mailboxLimit: Int
    /// The time limit of a turn, and its retries.
    public let turnPolicy: TurnPolicy

    private let pattern: PathPattern
    private let actor: any VirtualActor

    /// Wraps an actor, after checking its pattern.
    public init<Actor: VirtualActor>(_ actor: Actor) throws(ActorError) {
        self.name = Actor.name
        self.path = Actor.path
        self.mailboxLimit = Actor.mailboxLimit
        self.turnPolicy = Actor.turnPolicy
        self.pattern = try PathPattern(Actor.path)
        self.actor = actor
    }

    /// Begins an activation, for the `path` of an `activate` frame.
    public func activate(path: String) throws(ActorError) -> Activation {
        guard let keys = self.pattern.keys(of: path) else {
            throw ActorError(.notFound, path: path, "the path does not match \(self.path)")
        }
        return Activation(actor: self.actor, path: path, keys: keys)
    }

    /// One active path, with the worker's copy of its state. The state is stored under the key `state`.
    public struct Activation: Sendable {
        /// Far above what a node commits, and below what would end the worker's connection.
        package static let answerBytesMax = 16 << 20
        /// Makes the `error` of an answer from what was thrown, and from the code of the stage that threw it.
        package typealias Describe = (any Error, _ code: String) -> any Encodable

        fileprivate let actor: any VirtualActor
        fileprivate let path: String
        fileprivate let keys: [String]
        /// Nil while the path has the initial state. It is an error while the stored state cannot be decoded.
        fileprivate var state: Result<any Sendable, any Error>?

        /// Executes a `turn` frame, and returns the `answer` frame for it. An error of the actor is part of the answer.
        ///
        /// - Throws: `DecodingError` if `frame` is not a `turn` frame.
        public mutating func answer(_ frame: [UInt8]) async throws -> [UInt8] {
            try await self.answer(frame) { AnswerFrame.Failure(code: $1, message: String("\($0)".prefix(4000))) }
        }

        package mutating func answer(_ frame: [UInt8], describe: Describe) async throws -> [UInt8] {
            Array(try await self.answer(Data(frame), by: self.actor, describe))
        }

        private mutating func answer<Actor: VirtualActor>(_ frame: Data, by actor: Actor, _ describe: Describe)
            async throws -> Data
        {
            let turn = try JSONDecoder().decode(TurnFrame<Actor>.self, from: frame)
            if let stored = turn.state { self.state = stored.state?.result.map { $0 } }
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
            var answer = AnswerFrame(id: turn.id, answer: .init(id: turn.message.id))
            var code = "invalid_state"
            do {
                var context = Actor.Context(
                    path: self.path, keys: self.keys, sender: turn.message.sender,
                    state: try self.state.map { try cast(try $0.get(), at: self.path) } ?? actor.initialState,
                    initialState: actor.initialState)
                context.isInWorker = true
                code = "invalid_input"
                let input = try turn.message.input.get()
                code = "handler_error"
                switch input {
                case .message(let message):
                    answer.answer.reply = Erased(try await actor.receive(message, context: &context))
                case .notice(let notice): try await actor.handle(notice, context: &context)
                }
                answer.record(context.effects, state: context.state)
                let encoded = try encoder.encode(answer)
                guard encoded.count <= Self.answerBytesMax else {
                    code = "too_large"
                    throw ActorError(
                        .invalidArgument, path: self.path,
                        "the turn's answer has \(encoded.count) bytes; reply less, or change less in one turn")
                }
                if let change = context.effects.stateChange {
                    self.state = change == .deleted ? nil : .success(context.state)
                }
                return encoded
            } catch {
                let failure = Erased(describe(error, code))
                return try encoder.encode(
                    AnswerFrame(id: turn.id, answer: .init(id: turn.message.id, error: failure)))
            }
        }
    }
}
