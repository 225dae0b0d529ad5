package import MeshAPI

/// A frame that a node sends to a worker about a run (docs/reference/worker-protocol.md).
package enum NodeFrame: Sendable {
    case run(Run)
    case stop(StopReason)
    /// About one step or request.
    case answer(key: String, Answer)
    /// The keys of further outcomes, by position.
    case order([String])
    /// What an earlier execution has sent as `note`.
    case note([JSONValue])
    /// The run stalls at this request of the worker, which answers with `described`.
    case describe(key: String, wantsInput: Bool)

    package struct Run: Codable, Sendable {
        package var agent: String
        package var run: String
        package var attempt: Int
        package var input: JSONValue
        package var context: [String: JSONValue]
        package var ephemeral = false
        @Nullable package var session: String?
        @Nullable package var owner: String?
        /// The actor that has started the run or its root.
        package var actor: String?
        /// With `actor`: the name of the caller of its turn, or null.
        package var actorOwner: JSONValue?
        @Nullable package var parent: String?
        @Nullable package var traceparent: String?
        package var labels: [String: String]?
        package var user: String?
        package var files: [FrameFile]?
        /// The run's `/state` is its parent's workspace, which the worker reads with `run=ID`.
        package var workspace: Bool?
        /// The worker's code is not the code that wrote the journal.
        package var changed: Bool?
        /// The run was canceled or has timed out, and the steps with these keys must be undone in this order.
        package var undo: [String]?
        /// The runs that may have executed a retry's copied steps, the first one first.
        package var earlier: [String]?
        /// It is a retry whose table recognizes the steps, so the worker need not guard them.
        package var retries: Bool?
        /// Only for a worker with the feature `order`.
        package var order: RecordedOrder?
        /// The worker has the feature `diagnostics`, and the node that executes the run has it too.
        package var diagnostics: Bool?
        /// The node that executes the run takes `after`, `recall` and `steer` in a `chat`, and `all` in an `mcp`.
        package var conversation: Bool?
        /// Only with an exact `order`.
        package var grant: StepGrant?
        /// The mesh keeps long replies under their keys, so the worker may derive keys for a step's requests.
        package var derivesKeys: Bool?
        /// The worker has the feature `kept_answers`, and so has every member of the mesh.
        package var keepsAnswers: Bool?

        private enum CodingKeys: String, CodingKey {
            case agent, run, attempt, input, context, ephemeral, session, owner, parent, traceparent, labels, user
            case files, workspace, changed, undo, earlier, retries, order, diagnostics, conversation, grant, actor
            case actorOwner = "actor_owner"
            case derivesKeys = "derives_keys"
            case keepsAnswers = "keeps_answers"
        }

        package init(_ agent: String, run: String, input: JSONValue, context: [String: JSONValue]) {
            self.agent = agent
            self.run = run
            self.attempt = 1
            self.input = input
            self.context = context
        }

        package init(_ run: RunContext, attempt: Int) {
            self.init(run.agent, run: run.id, input: run.input, context: run.variables)
            self.attempt = attempt
            self.session = run.session
        }
    }

    package enum StopReason: String, Codable, Sendable {
        case canceled
        /// The run will be replayed.
        case suspended
    }

    package enum Answer: Sendable {
        case execute(Execute)
        case recorded
        case result(Result)
        case absent
        /// The journal has the step as canceled.
        case canceled
        /// A chunk from a child whose call streams.
        case chunk(step: String?, JSONValue)
        case reset(step: String?)
    }

    package struct Execute: Codable, Sendable {
        package var idempotencyKey: String
        @Nullable package var traceparent: String?
        /// The `end` frame should have the step's arguments.
        package var wantsInput: Bool?
        /// Only if the step has had an earlier try, in this run or in one that it retries.
        package var requests: Requests?

        package init(idempotencyKey: String, traceparent: String?) {
            self.idempotencyKey = idempotencyKey
            self.traceparent = traceparent
        }

        private enum CodingKeys: String, CodingKey {
            case traceparent, requests
            case idempotencyKey = "idempotency_key"
            case wantsInput = "record_input"
        }
    }

    /// The run and the step key from which a step derives the keys of its requests, and the keys to pass over.
    package struct Requests: Codable, Sendable {
        package var run: String
        package var key: String
        package var failed: [String]

        package init(run: String, key: String, failed: [String]) {
            self.run = run
            self.key = key
            self.failed = failed
        }
    }

    package struct Result: Codable, Sendable {
        package var value: JSONValue?
        package var error: FrameFailure?
        package var files: [String: FileWrite]?
        package var changes: JSONValue?
        /// The note of a child's output.
        package var exact: JSONValue?
        /// Other code may have recorded or accepted the value.
        package var replayed: Bool?

        package init(_ value: JSONValue, files: [String: FileWrite]? = nil) {
            self.value = value
            self.files = files
        }

        package init(error: AgentError, files: [String: FileWrite]? = nil) {
            self.error = FrameFailure(error)
            self.files = files
        }
    }

    private enum Kind: String, Codable {
        case run, stop, execute, recorded, result, absent, canceled, chunk, reset, order, note, describe
    }
}

extension NodeFrame: Codable {
    package init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: FrameKey.self)
        func answer(_ answer: Answer) throws -> NodeFrame {
            .answer(key: try fields.decode(String.self, forKey: .key), answer)
        }
        let step = try fields.decodeIfPresent(String.self, forKey: .step)
        switch try fields.decode(Kind.self, forKey: .type) {
        case .run: self = .run(try Run(from: decoder))
        case .stop: self = .stop(try fields.decode(StopReason.self, forKey: .reason))
        case .order: self = .order(try fields.decode([String].self, forKey: .keys))
        case .note: self = .note(try fields.decode([JSONValue].self, forKey: .events))
        case .describe:
            self = try .describe(
                key: fields.decode(String.self, forKey: .key), wantsInput: fields.decode(Bool.self, forKey: .input))
        case .execute: self = try answer(.execute(Execute(from: decoder)))
        case .recorded: self = try answer(.recorded)
        case .result: self = try answer(.result(Result(from: decoder)))
        case .canceled: self = try answer(.canceled)
        case .absent: self = try answer(.absent)
        case .chunk: self = try answer(.chunk(step: step, fields.decode(JSONValue.self, forKey: .data)))
        case .reset: self = try answer(.reset(step: step))
        }
    }

    package func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: FrameKey.self)
        func write(_ kind: Kind, _ key: String? = nil, _ rest: (any Encodable)? = nil) throws {
            try fields.encode(kind, forKey: .type)
            try fields.encodeIfPresent(key, forKey: .key)
            try rest?.encode(to: encoder)
        }
        func write(_ kind: Kind, _ key: String, step: String?, data: JSONValue) throws {
            try write(kind, key)
            try fields.encode(step, forKey: .step)
            try fields.encode(data, forKey: .data)
        }
        switch self {
        case .run(let run): try write(.run, nil, run)
        case .stop(let reason):
            try write(.stop)
            try fields.encode(reason, forKey: .reason)
        case .describe(let key, let wantsInput):
            try write(.describe, key)
            try fields.encode(wantsInput, forKey: .input)
        case .order(let keys):
            try write(.order)
            try fields.encode(keys, forKey: .keys)
        case .note(let events):
            try write(.note)
            try fields.encode(events, forKey: .events)
        case .answer(let key, .execute(let execute)): try write(.execute, key, execute)
        case .answer(let key, .recorded): try write(.recorded, key)
        case .answer(let key, .result(let result)): try write(.result, key, result)
        case .answer(let key, .canceled): try write(.canceled, key)
        case .answer(let key, .absent): try write(.absent, key)
        case .answer(let key, .chunk(let step, let data)): try write(.chunk, key, step: step, data: data)
        case .answer(let key, .reset(let step)): try write(.reset, key, step: step, data: .null)
        }
    }
}
