internal import MeshAPI

/// What clients saw of a mesh, from a simulation or from real processes: what each asked and was answered, and when.
///
/// The format, JSON lines, is in docs/internals/testing.md.
public struct History: Sendable {
    public enum Outcome: String, Hashable, Sendable { case ok, failed, unknown }

    /// How often an acknowledged message may be processed.
    public enum Delivery: String, Sendable {
        case exactlyOnce = "exactly_once"
        case atLeastOnce = "at_least_once"
    }

    public struct Addition: Hashable, Sendable {
        public var addend: Int64
        /// The sum afterwards; nil unless the outcome is known.
        public var sum: Int64?
        public var call: Int64
        public var end: Int64?
        public var outcome: Outcome
        public var line: Int
    }

    /// The so-manieth message of a client to an object.
    public struct MessageName: Hashable, Sendable {
        public var client: String
        public var number: UInt64
    }

    public struct Sending: Hashable, Sendable {
        public var message: MessageName
        public var outcome: Outcome
        public var line: Int
    }

    public struct Processing: Hashable, Sendable {
        public var message: MessageName
        public var line: Int
    }

    public struct Outbox: Hashable, Sendable {
        public var source: String
        public var destination: String
    }

    public struct Arrival: Hashable, Sendable {
        public var number: UInt64
        public var line: Int
    }

    /// By object, each in the order of lines.
    public var registers: [String: [TimedOperation<RegisterModel.Operation>]] = [:]
    public var queues: [String: [TimedOperation<QueueModel.Operation>]] = [:]
    public var counters: [String: [Addition]] = [:]
    public var sendings: [String: [Sending]] = [:]
    public var processings: [String: [Processing]] = [:]
    public var outboxes: [Outbox: [Arrival]] = [:]
    public var delivery = Delivery.exactlyOnce
    public var operationCount = 0

    public init() {}
}
