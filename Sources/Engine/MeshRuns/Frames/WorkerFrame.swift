package import MeshAPI

/// A frame that a worker sends about a run (docs/reference/worker-protocol.md).
package enum WorkerFrame: Sendable {
    /// Asks whether to execute a step, or says that it has begun.
    case step(key: String, Step)
    case end(key: String, Outcome)
    case output(key: String, Output)
    case request(key: String, Request)
    case cancel(key: String)
    /// The function of a step in progress has failed, and is called again.
    case again(key: String)
    /// The function will not ask for the recorded steps whose keys begin with `key`.
    case skip(key: String)
    /// A recorded value no longer fits its type.
    case stall(key: String, reason: String)
    case warn(key: String?, message: String)
    case described(key: String, Description)
    case finish(Outcome)
    case stopped
    case drain
    /// The function of a retry has read the id of its run.
    case readID
    /// The function is working outside its steps, so the run must not park yet.
    case busy
    /// What the function has seen beside its outcomes. It is durable before the next frame takes effect.
    case note([JSONValue])

    package struct Step: Codable, Sendable {
        package var kind: String?
        package var name: String?
        package var digest: String?
        /// The digest with the id of each earlier run in place of this run's.
        package var earlier: [String]?
        /// A hash of what its function is given or has captured.
        package var item: String?
        /// Neither `digest` nor `item` shows what the step works on.
        package var hidden: Bool?
        /// The replay has left the recorded order, so `item` and all of `digest` must equal the recorded ones.
        package var verify: Bool?
        package var once: Bool?
        /// Its chunks are JSON values.
        package var values: Bool?
        /// The key of the first try, whose idempotency key this step gets.
        package var of: String?
        /// The worker can undo it.
        package var undo: Bool?
        /// The run may park while a wait inside the step is open. The step is then executed again.
        package var parks: Bool?
        /// Its start is recorded before it executes, since a replay takes its key from the journal.
        package var eager: Bool?
        package var purpose: StepPurpose?
        package var serves: CallLink?
        /// The worker executes it under its grant, and expects no `execute`.
        package var begun: Bool?
        /// The worker's clock, in milliseconds.
        package var clock: Int64?

        package init(_ step: StepIdentity, once: Bool) {
            self.kind = step.kind.rawValue
            self.name = step.name
            self.digest = step.inputDigest
            self.once = once
        }
    }

    /// How a step or the function has ended. A step has a `value`, and the function an `output`.
    package struct Outcome: Codable, Sendable {
        package var value: JSONValue?
        package var output: JSONValue?
        package var error: FrameFailure?
        package var usage: FrameUsage?
        package var files: [String: FileWrite]?
        /// Only of a step: what it has changed in its arguments. Only the SDK reads it.
        package var changes: JSONValue?
        /// Only of a step: it has read its idempotency key.
        package var keyed: Bool?
        /// Only of a step: it has called a model whose price the worker does not know.
        package var unpriced: Bool?
        /// Only of a step that has derived keys for requests: those of the requests that were refused or have failed.
        package var failedRequests: [String]?
        /// Only of the function: its SDK's note on what the JSON of the output lacks.
        package var exact: JSONValue?
        /// Only of the function: it continues as a new run.
        package var next: Continuation?
        /// Only of the function: the key of the step whose error it passes on.
        package var step: String?
        /// Only of the function: the `FILE:LINE` at which it has ended, in case that stalls the run.
        package var location: String?
        /// Only of a step: its arguments, which are shown and never replayed.
        package var input: JSONValue?
        /// Only of a step: the earlier calls of its function, which have failed.
        package var tries: [FailedTry]?
        /// The worker's clock, in milliseconds.
        package var clock: Int64?

        package init(error: AgentError? = nil, usage: FrameUsage? = nil) {
            self.error = error.map(FrameFailure.init)
            self.usage = usage
        }

        private enum CodingKeys: String, CodingKey {
            case value, output, error, usage, files, changes, step, location, input, tries, clock, keyed, exact
            case unpriced
            case next = "continue"
            case failedRequests = "failed_requests"
        }
    }

    package struct FailedTry: Codable, Sendable {
        package var error: FrameFailure
        /// In milliseconds after `execute`: when it began, when it failed, and when the next one began.
        package var started: UInt32
        package var ended: UInt32
        package var next: UInt32

        private enum CodingKeys: String, CodingKey {
            case error
            case started = "started_ms"
            case ended = "ended_ms"
            case next = "next_ms"
        }
    }

    /// Where the function has asked for a step, and with which arguments.
    package struct Description: Codable, Sendable {
        /// `FILE:LINE`.
        package var location: String?
        package var input: JSONValue?
    }

    package struct Continuation: Codable, Sendable {
        package var input: JSONValue?
        /// The note of the input.
        package var exact: JSONValue?

        package init(input: JSONValue) { self.input = input }
    }

    /// What a step that is executing shows to readers.
    package enum Output: Sendable {
        case chunk(JSONValue)
        case progress(JSONValue)
        case reset
    }

    /// What the node does for the worker, and answers with a result.
    package enum Request: Sendable {
        case call(Call)
        case actor(ActorCall)
        case chat(Chat)
        case mcp(MCP)
        case sleep(milliseconds: UInt64)
        case ask(Ask)
        case search(Search)
        case receive(Receive)
        case patch
        case file(index: Int)
        case peek
        case history(count: Int?)
    }

    package struct Call: Codable, Sendable {
        package var agent: String
        package var input: JSONValue?
        package var session: String?
        package var context: [String: JSONValue]?
        package var timeout: UInt64?
        package var budget: Budget?
        package var stream: Bool?
        package var serves: CallLink?
        /// See `ChildCall.earlierTries`.
        package var earlierTries: [String]?

        package init(_ agent: String, input: JSONValue, timeout: Duration?) {
            self.agent = agent
            self.input = input
            self.timeout = timeout?.timerMilliseconds
        }

        private enum CodingKeys: String, CodingKey {
            case agent, input, session, context, budget, stream, serves
            case earlierTries = "earlier_tries"
            case timeout = "timeout_ms"
        }
    }

    package struct Ask: Codable, Sendable {
        package var prompt: String
        package var schema: JSONValue?
        /// What the node enforces in place of `schema`, since the worker checks the answer.
        package var accepts: JSONValue?
        package var timeout: UInt64?
        /// Patterns for the names of the callers that may answer.
        package var approvers: [String]?
        /// The run's owner may not answer.
        package var excludesOwner: Bool?
        package var isForEndUser: Bool?
        package var serves: CallLink?

        package init(_ prompt: String, schema: JSONValue, timeout: Duration?) {
            self.prompt = prompt
            self.schema = schema
            self.timeout = timeout?.timerMilliseconds
        }

        private enum CodingKeys: String, CodingKey {
            case prompt, schema, accepts, approvers, serves
            case excludesOwner = "exclude_owner"
            case isForEndUser = "end_user"
            case timeout = "timeout_ms"
        }
    }

    package struct Search: Codable, Sendable {
        package var pipeline: String
        package var query: String
        package var limit: Int?
        package var filter: JSONValue?

        private enum CodingKeys: String, CodingKey {
            case pipeline, query, filter
            case limit = "top_k"
        }
    }

    package struct Receive: Codable, Sendable {
        package var name: String
        package var timeout: UInt64?

        package init(_ name: String, timeout: Duration?) {
            self.name = name
            self.timeout = timeout?.timerMilliseconds
        }

        private enum CodingKeys: String, CodingKey {
            case name
            case timeout = "timeout_ms"
        }
    }

    package enum Kind: String, Codable, Sendable {
        case step, end, chunk, progress, reset, call, sleep, ask, peek, history, cancel, finish, stopped, drain, note
        case receive, patch, skip, stall, file, chat, mcp, warn, described, search, actor
        case readID = "read_id"
        case busy, again
    }

    /// The key of the step that takes the chunks and the usage outside all other steps.
    package static let body = "body"
    /// The digest of arguments that another step is changing. It agrees with every other.
    package static let anyDigest = "*"
    /// The keys of the steps that undo another begin with this, followed by that step's key.
    package static let undoPrefix = "undo:"
    package static let keyBytesMax = 512
    /// In `hello`: the worker marks hidden inputs, and reports which steps have read their idempotency keys.
    package static let retriesFeature = "retries"
    /// In `hello`: the worker asks for each step of a later try, and derives keys as the node tells it.
    package static let keptAnswersFeature = "kept_answers"
}

extension WorkerFrame: Codable {
    package init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: FrameKey.self)
        func key() throws -> String {
            guard let key = try fields.decodeIfPresent(String.self, forKey: .key),
                1...Self.keyBytesMax ~= key.utf8.count
            else { throw AgentError(.invalidArgument, "it needs a 'key' of up to \(Self.keyBytesMax) bytes") }
            return key
        }
        func data() throws -> JSONValue { try fields.decodeIfPresent(JSONValue.self, forKey: .data) ?? .null }
        switch Kind(rawValue: try fields.decode(String.self, forKey: .type)) {
        case .step: self = try .step(key: key(), Step(from: decoder))
        case .end: self = try .end(key: key(), Outcome(from: decoder))
        case .chunk: self = try .output(key: key(), .chunk(data()))
        case .progress: self = try .output(key: key(), .progress(data()))
        case .reset: self = try .output(key: key(), .reset)
        case .call: self = try .request(key: key(), .call(Call(from: decoder)))
        case .actor: self = try .request(key: key(), .actor(ActorCall(from: decoder)))
        case .chat: self = try .request(key: key(), .chat(Chat(from: decoder)))
        case .mcp: self = try .request(key: key(), .mcp(MCP(from: decoder)))
        case .sleep: self = try .request(key: key(), .sleep(milliseconds: fields.decode(UInt64.self, forKey: .ms)))
        case .ask: self = try .request(key: key(), .ask(Ask(from: decoder)))
        case .search: self = try .request(key: key(), .search(Search(from: decoder)))
        case .receive: self = try .request(key: key(), .receive(Receive(from: decoder)))
        case .patch: self = try .request(key: key(), .patch)
        case .file: self = try .request(key: key(), .file(index: fields.decode(Int.self, forKey: .index)))
        case .skip: self = try .skip(key: key())
        case .stall: self = try .stall(key: key(), reason: fields.decode(String.self, forKey: .reason))
        case .warn:
            let isAboutStep = try fields.decodeIfPresent(String.self, forKey: .key)?.isEmpty == false
            self = try .warn(key: isAboutStep ? key() : nil, message: fields.decode(String.self, forKey: .message))
        case .described: self = try .described(key: key(), Description(from: decoder))
        case .peek: self = try .request(key: key(), .peek)
        case .history:
            self = try .request(key: key(), .history(count: fields.decodeIfPresent(Int.self, forKey: .count)))
        case .cancel: self = try .cancel(key: key())
        case .again: self = try .again(key: key())
        case .finish: self = try .finish(Outcome(from: decoder))
        case .stopped: self = .stopped
        case .drain: self = .drain
        case .readID: self = .readID
        case .busy: self = .busy
        case .note: self = try .note(fields.decode([JSONValue].self, forKey: .events))
        case nil: throw AgentError(.invalidArgument, "its type is unknown")
        }
    }

    package func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: FrameKey.self)
        func write(_ kind: Kind, _ key: String? = nil, _ rest: (any Encodable)? = nil) throws {
            try fields.encode(kind, forKey: .type)
            try fields.encodeIfPresent(key, forKey: .key)
            try rest?.encode(to: encoder)
        }
        switch self {
        case .step(let key, let step): try write(.step, key, step)
        case .end(let key, let outcome): try write(.end, key, outcome)
        case .output(let key, .chunk(let data)):
            try write(.chunk, key)
            try fields.encode(data, forKey: .data)
        case .output(let key, .progress(let data)):
            try write(.progress, key)
            try fields.encode(data, forKey: .data)
        case .output(let key, .reset): try write(.reset, key)
        case .request(let key, .call(let call)): try write(.call, key, call)
        case .request(let key, .actor(let call)): try write(.actor, key, call)
        case .request(let key, .chat(let chat)): try write(.chat, key, chat)
        case .request(let key, .mcp(let frame)): try write(.mcp, key, frame)
        case .request(let key, .sleep(let milliseconds)):
            try write(.sleep, key)
            try fields.encode(milliseconds, forKey: .ms)
        case .request(let key, .ask(let ask)): try write(.ask, key, ask)
        case .request(let key, .receive(let receive)): try write(.receive, key, receive)
        case .request(let key, .search(let search)): try write(.search, key, search)
        case .request(let key, .patch): try write(.patch, key)
        case .request(let key, .file(let index)):
            try write(.file, key)
            try fields.encode(index, forKey: .index)
        case .skip(let key): try write(.skip, key)
        case .stall(let key, let reason):
            try write(.stall, key)
            try fields.encode(reason, forKey: .reason)
        case .warn(let key, let message):
            try write(.warn, key)
            try fields.encode(message, forKey: .message)
        case .described(let key, let description): try write(.described, key, description)
        case .request(let key, .peek): try write(.peek, key)
        case .request(let key, .history(let count)):
            try write(.history, key)
            try fields.encodeIfPresent(count, forKey: .count)
        case .cancel(let key): try write(.cancel, key)
        case .again(let key): try write(.again, key)
        case .finish(let outcome): try write(.finish, nil, outcome)
        case .stopped: try write(.stopped)
        case .drain: try write(.drain)
        case .readID: try write(.readID)
        case .busy: try write(.busy)
        case .note(let events):
            try write(.note)
            try fields.encode(events, forKey: .events)
        }
    }
}
