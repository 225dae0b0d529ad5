package import MeshAPI
internal import MeshCore
package import MeshEngine
package import MeshJournal
internal import MeshStore
internal import MeshSupport

/// Sets, reads and cancels schedules, which are the built-in actors at `/meshnode/schedule/NAME`.
package struct ScheduleService: Sendable {
    package enum Action: String, CaseIterable, Sendable { case pause, resume, run }

    private static let startTimeout = Duration.seconds(5)
    private static let prefix = "/meshnode/schedule/"
    private static let readsAtOnce = 16

    package let engine: Engine
    private let administration: any ActorAdministration

    package init(_ engine: Engine, administration: any ActorAdministration) {
        self.engine = engine
        self.administration = administration
    }

    /// Creates or replaces a schedule, and returns its view.
    package func set(_ name: String, to plan: JSONObject, as caller: Caller, idempotencyKey: String? = nil) async throws
        -> JSONValue
    {
        let name = try Self.segment(name)
        var plan = JSONValue.object(plan.filter { $0.value != .null })
        if plan["agent"] != nil { try await self.engine.checkAvailable() }
        plan = ScheduledRun.plan(plan, appliedBy: caller)
        if let run = try ScheduledRun(plan: plan) {
            try self.engine.service(for: .admin).scheduledRuns.check(run, of: name)
        }
        return try await self.change(name, ["set": plan], key: idempotencyKey)
    }

    /// Makes a schedule follow a version of its definition. Without a plan, the definition was deleted.
    package func define(_ name: String, version: UInt64, plan: JSONValue?) async throws {
        _ = try await self.change(
            name, ["define": ["version": .integer(Int(clamping: version)), "plan": plan ?? .null]])
    }

    package func cancel(_ name: String) async throws {
        _ = try await self.view(of: name)
        _ = try await self.change(Self.segment(name), ["cancel": true])
    }

    /// Returns the schedule's view. After `run` that names the run, unless it still waits to be started.
    package func perform(_ action: Action, on name: String, as caller: Caller, idempotencyKey: String?) async throws
        -> JSONValue
    {
        let plan = try await self.view(of: name)["schedule"] ?? .null
        if action == .run, let run = try ScheduledRun(plan: plan) {
            try await self.engine.service(for: caller).budgets.checkBudget(of: nil)
            // The schedule counts and reports any other refusal.
            do {
                try await self.engine.service(for: .admin).forSchedule(name).scheduledRuns.checkIsFunded(run, of: name)
            } catch let error as AccessError where error.code == .budgetExceeded { throw error } catch {}
        }
        let asked = try await self.change(Self.segment(name), [action.rawValue: true], key: idempotencyKey)
        guard action == .run, asked["waiting"] == 1 else { return asked }
        var backoff = PollBackoff(for: Self.startTimeout)
        while try await backoff.wait(), var view = try await self.read(Self.segment(name))?.object {
            if view["sent"] != asked["sent"] {
                view["run"] = view["last_run"]
                return .object(view)
            }
            guard view["skipped"] == asked["skipped"] else {
                throw MeshError(
                    .conflict, "the schedule's run \(view["last_run"]?.text ?? "") is still open",
                    hint: "wait for it or cancel it, or give the schedule another overlap policy")
            }
            guard view["given_up"] == asked["given_up"] else {
                throw MeshError(.conflict, "the run did not start: \(view["error"]?["message"]?.text ?? "")")
            }
        }
        return asked
    }

    package func view(of name: String) async throws -> JSONValue {
        guard let view = try await self.read(Self.segment(name)) else {
            throw MeshError(
                .notFound, "no schedule is called '\(printable(name))'",
                hint: "'meshnode schedule list' and GET /v1/schedules list them")
        }
        return view
    }

    /// Whether the schedule at this segment of a path exists, and is not paused. True if that cannot be read.
    package func isActive(segment: String) async -> Bool {
        do { return try await self.read(segment).map { $0["paused"] != true } ?? false } catch { return true }
    }

    /// Tells the schedules that the mesh's time has gone back.
    package func followClock() async throws {
        for name in try await self.names() { _ = try await self.change(name, ["follow": true]) }
    }

    private func names() async throws -> [String] {
        var (names, after): ([String], String?) = ([], nil)
        repeat {
            let page = try await self.administration.storedActors(prefix: Self.prefix, after: after)
            names += page.actors.map { String($0.path.dropFirst(Self.prefix.count)) }
            after = page.next
        } while after != nil
        return names
    }

    /// Sorted by name.
    package func views() async throws -> [JSONValue] {
        let names = try await self.names()
        var views: [JSONValue] = []
        try await withThrowingTaskGroup(of: JSONValue?.self) { group in
            for (index, name) in names.enumerated() {
                if index >= Self.readsAtOnce, let view = try await group.next() ?? nil { views.append(view) }
                group.addTask { try await self.read(name) }
            }
            for try await case let view? in group { views.append(view) }
        }
        return views.sorted { $0["name"]?.text ?? "" < $1["name"]?.text ?? "" }
    }

    private func read(_ name: String) async throws -> JSONValue? {
        let reply = try await self.engine.actors.send(Array(#"{"read":true}"#.utf8), to: ActorPath(Self.prefix + name))
        let view = try Self.view(reply, named: name)
        return view["schedule"] == .null ? nil : view
    }

    private func change(_ name: String, _ command: JSONValue, key: String? = nil) async throws -> JSONValue {
        let path = try ActorPath(Self.prefix + name)
        // The suffix is a part of the keys that the actor has stored.
        let message = OutgoingMessage(path: path, body: JSON.encode(command), idempotencyKey: "\(key ?? randomID())-0")
        do { return try Self.view(await self.engine.mesh.call(message).body, named: name) } catch var error as MeshError
            where error.accepted == .yes && error.code != .deadlineExceeded
        {
            // The actor has refused it and changed nothing.
            error.accepted = .no
            throw error
        }
    }

    private static func view(_ reply: [UInt8], named name: String) throws -> JSONValue {
        let members = try JSON.decode(JSONValue.self, from: reply).object ?? [:]
        return .object((["name": .string(percentDecoded(name) ?? name)] as JSONObject).merging(members) { $1 })
    }

    private static func segment(_ name: String) throws(MeshError) -> String {
        do { return try SystemPath.segment(ofSession: name) } catch {
            throw MeshError(
                .invalidArgument, "a schedule's name has 1 to \(ActorPath.segmentBytesMax) bytes", hint: error.hint)
        }
    }
}
