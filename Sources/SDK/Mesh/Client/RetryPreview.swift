internal import MeshAPI

/// A person's decision about a step that a retry cannot decide.
public enum Settlement: Sendable {
    /// The step shall execute.
    case execute
    /// The step has happened, with this result.
    case result(any Encodable & Sendable)

    func json() throws -> ExactJSON {
        switch self {
        case .execute: ["execute": true]
        case .result(let value): ["result": try ExactJSON(value, as: "the result of a settlement")]
        }
    }
}

/// What a retry would execute again, and what a person must settle. A child's step follows its key and a slash.
public struct RetryPreview: Sendable {
    /// A step that needs a ``Settlement``.
    public struct Unsettled: Decodable, Hashable, Sendable {
        /// Its key.
        public let step: String
        /// Its name.
        public let name: String
        /// Nil if it is unknown or not for this caller.
        public let input: JSONValue?
        /// Why the retry cannot decide, for people.
        public let reason: String
        /// The first few of the earlier effects that it could be.
        public let candidates: [Candidate]
    }

    /// An effect of an earlier run.
    public struct Candidate: Decodable, Hashable, Sendable {
        /// Its key in that run.
        public let step: String
        /// `completed` or `unknown`.
        public let state: String
        /// Nil if it is unknown or not for this caller.
        public let input: JSONValue?
        /// Nil if it has none, or if it is not for this caller.
        public let result: JSONValue?
    }

    /// A step that has failed.
    public struct Failure: Decodable, Hashable, Sendable {
        /// Its key.
        public let step: String
        /// Its name.
        public let name: String
        /// The error's message, or only its code.
        public let error: String
    }

    /// These steps execute again if the code reaches them. They have completed, or may have taken effect.
    public let repeats: [String]
    /// These execute again only if the code now gives them another name or another input.
    public let repeatsIfChanged: [String]
    /// The steps that the new run does not keep, and whose network writes stay in effect.
    public let stayingWrites: [String]
    /// The steps to settle that were met so far.
    public let unsettled: [Unsettled]
    /// The `once` steps that were stopped, and that get `outcome_unknown` unless they are settled.
    public let interrupted: [String]
    /// The failures that a retry only replays, unless they get ``Settlement/execute``.
    public let replayedFailures: [Failure]
    /// The `once` steps that have failed with a known outcome. They execute again unless they get a result.
    public let failedOnce: [Failure]
    /// False if the lists lack steps, such as those of an expired child.
    public let isComplete: Bool

    init(_ preview: ExactJSON) throws {
        func list<Element: Decodable>(_ name: String) throws -> [Element] {
            try convert(ExactJSON.array(preview[name]?.array ?? []), code: .invalidResponse, as: "'\(name)'")
        }
        self.repeats = try list("repeats")
        self.repeatsIfChanged = try list("repeats_if_changed")
        self.stayingWrites = try list("staying_writes")
        self.unsettled = try list("unsettled")
        self.interrupted = try list("interrupted")
        self.replayedFailures = try list("replayed_failures")
        self.failedOnce = try list("failed_once")
        self.isComplete = preview["complete"] == true
    }
}
