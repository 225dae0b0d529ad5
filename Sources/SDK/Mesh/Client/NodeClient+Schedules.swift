internal import MeshAPI
internal import MeshClient
public import MeshRuns
internal import MeshSupport

// Schedules need the role admin.
extension NodeClient {
    /// Creates or replaces a schedule that starts runs of an agent or a flow.
    ///
    /// - Parameters:
    ///   - name: names the schedule. Its runs have the label `schedule` with this value.
    ///   - time: when runs are due.
    ///   - agent: gives the name and the type of the input.
    ///   - input: the input of each run.
    ///   - overlap: what happens if a run is due while the previous one is open.
    ///   - catchUp: how late a run may start after an outage. Nil leaves that to the node.
    ///   - session: the session of each run.
    ///   - budget: what each run may use.
    ///   - labels: further labels of each run.
    ///   - priority: the priority of each run.
    ///   - user: the end user of each run.
    @discardableResult
    public func setSchedule<Root: Agent>(
        _ name: String, _ time: ScheduleTime, run agent: Root, _ input: Root.Input, overlap: ScheduleOverlap = .skip,
        catchUp: Duration? = nil, session: String? = nil, budget: Budget? = nil, labels: [String: String] = [:],
        priority: Int = 0, user: String? = nil
    ) async throws -> ScheduleInfo {
        var body = try Self.body(
            of: agent, input, session: session, budget: budget, labels: labels, priority: priority, user: user)
        body.merge(time.fields) { $1 }
        (body["agent"], body["overlap"]) = (.string(agent.name), .string(overlap.rawValue))
        body["catch_up_ms"] = catchUp?.json
        var request = NodeAPI.Request(
            post: .object(body), to: try Self.path(ofSchedule: name), headers: [try Self.idempotency(nil)])
        request.method = "PUT"
        return ScheduleInfo(try await self.send(request))
    }

    /// All schedules, sorted by name.
    public var schedules: [ScheduleInfo] {
        get async throws {
            (try await self.send(.init("GET", "/v1/schedules"))["schedules"]?.array ?? []).map(ScheduleInfo.init)
        }
    }

    /// One schedule. It throws `not_found` if there is none of this name.
    public func schedule(_ name: String) async throws -> ScheduleInfo {
        ScheduleInfo(try await self.send(.init("GET", Self.path(ofSchedule: name))))
    }

    /// Deletes a schedule. The runs that it has started go on.
    public func deleteSchedule(_ name: String) async throws {
        _ = try await self.send(.init("DELETE", Self.path(ofSchedule: name)), isRepeatable: false)
    }

    private static func path(ofSchedule name: String) throws(AgentError) -> String {
        guard !name.isEmpty else { throw AgentError(.invalidArgument, "a schedule needs a name") }
        return "/v1/schedules/" + percentEncoded(name)
    }
}

/// When the runs of a schedule are due.
public struct ScheduleTime: Sendable {
    fileprivate let fields: [String: ExactJSON]

    /// At the times of a cron expression, such as `0 9 * * 1-5`, in a zone such as `Europe/Berlin` or else in UTC.
    public static func cron(_ expression: String, timeZone: String? = nil) -> ScheduleTime {
        ScheduleTime(fields: ["cron": .string(expression), "timezone": timeZone.map(ExactJSON.string) ?? .null])
    }

    /// At intervals of a second or more.
    public static func every(_ interval: Duration) -> ScheduleTime {
        ScheduleTime(fields: ["every_ms": interval.json])
    }

    /// Once, after a delay.
    public static func after(_ delay: Duration) -> ScheduleTime {
        ScheduleTime(fields: ["after_ms": delay.json])
    }

    /// Once, at this time.
    public static func at(millisecondsSince1970 time: Int) -> ScheduleTime {
        ScheduleTime(fields: ["at_ms": .integer(time)])
    }
}

/// What a schedule does if a run is due while its previous one is open.
public enum ScheduleOverlap: String, Sendable {
    /// It leaves the new run out.
    case skip
    /// It starts the new run once the previous one has ended.
    case queue
    /// It starts the new run at once.
    case allow
    /// It cancels the previous run.
    case replace
}

/// The state of a schedule at one moment.
public struct ScheduleInfo: Sendable {
    /// The schedule's name.
    public let name: String
    /// When it is due next, in milliseconds since 1970.
    public let next: Int?
    /// How many runs it has started, or messages it has sent to an actor.
    public let sent: Int
    /// The id of the last run that it has started.
    public let lastRun: String?
    /// Why its last start failed, if it did.
    public let error: String?
    /// All that the node has sent, such as `schedule`, `skipped` and `missed`.
    public let json: JSONValue

    fileprivate init(_ view: ExactJSON) {
        self.name = view["name"]?.text ?? ""
        self.next = view["next_ms"]?.integer
        self.sent = view["sent"]?.integer ?? 0
        self.lastRun = view["last_run"]?.string
        self.error = view["error"]?["message"]?.string
        self.json = JSONValue(view)
    }
}

extension Duration {
    /// Not clamped, so that the node refuses what is out of range.
    fileprivate var json: ExactJSON {
        let value = (self / .milliseconds(1)).rounded()
        return Int(exactly: value).map(ExactJSON.integer) ?? .number(value)
    }
}
