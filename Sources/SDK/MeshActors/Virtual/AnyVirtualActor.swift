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

    /// Wraps an actor, after checking its pattern and its initial state.
    public init<Actor: VirtualActor>(_ actor: Actor) throws(ActorError) {
        self.name = Actor.name
        self.path = Actor.path
        self.mailboxLimit = Actor.mailboxLimit
        self.turnPolicy = Actor.turnPolicy
        self.pattern = try PathPattern(Actor.path)
        self.actor = actor
        guard let json = try? JSONEncoder().encode(actor.initialState) else { return }
        _ = try KeptState<Actor>(actor.initialState, storedAs: json, at: Actor.path)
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
        /// Returns the JSON to store, if any, from that of the state before the turn and that of the changed state.
        package typealias Merge = (_ storedForm: inout [UInt8]?, _ read: [UInt8], _ written: [UInt8]?) throws ->
            [UInt8]?

        fileprivate let actor: any VirtualActor
        fileprivate let path: String
        fileprivate let keys: [String]
        /// A `KeptState`, or nil for the initial state. It is an error while the stored state cannot be decoded.
        fileprivate var state: Result<any Sendable, any Error>?
        /// The stored JSON, as long as it may have more or less than the state encodes. Each turn is then merged into it.
        package var storedForm: [UInt8]?

        /// Executes a `turn` frame, and returns the `answer` frame for it. An error of the actor is part of the answer.
        ///
        /// - Throws: `DecodingError` if `frame` is not a `turn` frame.
        public mutating func answer(_ frame: [UInt8]) async throws -> [UInt8] {
            let describe: Describe = { AnswerFrame.Failure(code: $1, message: String("\($0)".prefix(4000))) }
            return try await self.answer(frame, merge: { $2 }, describe: describe)
        }

        package mutating func answer(_ frame: [UInt8], merge: Merge, describe: Describe) async throws -> [UInt8] {
            Array(try await self.answer(Data(frame), by: self.actor, merge, describe))
        }

        private mutating func answer<Actor: VirtualActor>(
            _ frame: Data, by actor: Actor, _ merge: Merge, _ describe: Describe
        )
            async throws -> Data
        {
            let turn = try JSONDecoder().decode(TurnFrame<Actor>.self, from: frame)
            if let stored = turn.state {
                self.state = stored.state.map { state in Result { try KeptState<Actor>(state.result.get()) } }
            }
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
            var answer = AnswerFrame(id: turn.id, answer: .init(id: turn.message.id))
            var code = "invalid_state"
            do {
                let kept: KeptState<Actor> =
                    try self.state.map { try cast(try $0.get(), at: self.path) } ?? KeptState(actor.initialState)
                self.state = .success(kept)
                var context = try kept.context(of: actor, path: self.path, keys: self.keys, sender: turn.message.sender)
                defer { context.lifetime.end() }
                context.isInWorker = true
                var form = self.storedForm
                let read = form == nil ? nil : Array(try encoder.encode(context.state))
                code = "invalid_input"
                let input = try turn.message.input.get()
                code = "handler_error"
                switch input {
                case .message(let message):
                    let reply = try await actor.receive(message, context: &context)
                    _ = try ReadBack.encode(reply, as: "the reply", at: self.path)
                    answer.answer.reply = Erased(reply)
                case .notice(let notice): try await actor.handle(notice, context: &context)
                }
                for message in context.effects.messages {
                    _ = try ReadBack.encode(message.body, as: "the message to \(message.path)", at: self.path)
                }
                answer.record(context.effects)
                var encoded = try encoder.encode(answer)
                let isDeleted = context.effects.stateChange == .deleted
                var written = context.effects.stateChange == .replaced ? Array(try encoder.encode(context.state)) : nil
                if let read, !isDeleted { written = try merge(&form, read, written) }
                var next = kept
                if let json = written.map({ Data($0) }) {
                    next = try KeptState(context.state, storedAs: json, at: self.path)
                    AnswerFrame.add(state: json, to: &encoded)
                }
                guard encoded.count <= Self.answerBytesMax else {
                    code = "too_large"
                    throw ActorError(
                        .invalidArgument, path: self.path,
                        "the turn's answer has \(encoded.count) bytes; reply less, or change less in one turn")
                }
                (self.state, self.storedForm) = isDeleted ? (nil, nil) : (.success(next), form)
                return encoded
            } catch {
                let failure = Erased(describe(error, code))
                return try encoder.encode(
                    AnswerFrame(id: turn.id, answer: .init(id: turn.message.id, error: failure)))
            }
        }
    }
}
