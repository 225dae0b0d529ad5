internal import MeshAPI
internal import MeshClient
internal import MeshSupport

extension NodeClient {
    /// The events of an actor, each kept one once and in order. It continues at any node, and never ends by itself.
    ///
    /// - Parameters:
    ///   - actor: the actor to listen to.
    ///   - position: that of an event, or of ``TypedActorRef/ask(withPosition:timeout:key:)``. Nil begins at the first read.
    ///   - onGap: is called if events are missing, after which the sequence goes on. Without it, a gap throws `gap`.
    public func events<Actor>(
        of actor: TypedActorRef<Actor>, after position: String? = nil,
        onGap: (@Sendable (ActorEvents.Gap) async throws -> Void)? = nil
    ) -> ActorEvents {
        ActorEvents(path: actor.path, position: position ?? "", client: self, onGap: onGap)
    }
}

/// An event that an actor has emitted.
public struct ActorEvent: Sendable {
    /// Its name.
    public let name: String
    /// Where to listen from to get the kept events after this one.
    public let position: String
    fileprivate let json: ExactJSON

    /// Its data as JSON.
    public var data: JSONValue { JSONValue(self.json) }

    /// Its data as a value of this type.
    public func data<Value: Decodable>(as type: Value.Type) throws -> Value {
        try convert(self.json, code: .invalidOutput, as: "the event '\(self.name)'")
    }
}

/// The events of one actor.
public struct ActorEvents: AsyncSequence, Sendable {
    /// Events are missing, so what the listener has loaded is out of date.
    public struct Gap: Hashable, Sendable {
        /// `trimmed`, `new_life` or `restored`.
        public let reason: String
        /// Where the events go on.
        public let position: String
    }

    /// Reads the events in order.
    public struct AsyncIterator: AsyncIteratorProtocol {
        private static let passingCodes = ["unavailable", "overloaded", "deadline_exceeded", "too_slow"]

        fileprivate let source: ActorEvents
        fileprivate var events: ResumableEvents
        fileprivate var received: ArraySlice<EventParser.Event> = []

        /// Waits for the next event.
        public mutating func next() async throws -> ActorEvent? {
            while true {
                try Task.checkCancellation()
                guard let event = self.received.popFirst() else {
                    self.received = ArraySlice(try await self.events.next() ?? [])
                    continue
                }
                guard let json = try? JSON.decode(ExactJSON.self, from: event.data) else {
                    throw AgentError(.invalidResponse, "an event of \(self.source.path) cannot be read as JSON")
                }
                switch event.kind {
                case "event":
                    return ActorEvent(name: json["name"]?.text ?? "", position: event.id, json: json["data"] ?? .null)
                case "gap": try await self.source.report(Gap(reason: json["reason"]?.text ?? "", position: event.id))
                case "error":
                    let error = AgentError(json: json)
                    guard Self.passingCodes.contains(error.code) else { throw error }
                    self.events.leaveNode()
                default: break
                }
            }
        }
    }

    /// As far as timers reach.
    private static let outageMax = Duration.seconds(365 * 86_400)

    fileprivate let path: String
    fileprivate let position: String
    fileprivate let client: NodeClient
    fileprivate let onGap: (@Sendable (Gap) async throws -> Void)?

    /// Starts reading.
    public func makeAsyncIterator() -> AsyncIterator {
        let events = ResumableEvents(
            "/v1/events\(self.path)", after: self.position, from: self.client.failover,
            retryTime: NodeClient.retryTime, outageMax: Self.outageMax)
        return AsyncIterator(source: self, events: events)
    }

    private func report(_ gap: Gap) async throws {
        guard let onGap = self.onGap else {
            throw AgentError(
                "gap", "events of \(self.path) are missing (\(gap.reason))",
                hint: "load the actor's data again and listen from there, or pass onGap")
        }
        try await onGap(gap)
    }
}
