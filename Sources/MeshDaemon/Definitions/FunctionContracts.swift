internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshMailboxes
internal import MeshPlacement
internal import MeshRuntime

/// Stores the contracts of workers. A declared schedule is a `kind: Schedule` of the agent's name, which follows the contract.
struct FunctionContracts: Sendable {
    /// Tells these definitions from those of files. This is a stored format.
    private static let source = "# This Schedule is declared by its agent's workers, and has no file.\n"

    let table: DefinitionTable
    /// If an update fails, the schedule's leader repeats it.
    let schedules: ScheduleDefinitions

    private var runtime: Runtime { self.table.runtime }

    /// - Parameter basis: if it is given, the change fails if these definitions have changed since that table.
    func apply(_ contracts: [ActorDefinition], madeFrom basis: MeshPlacement.DefinitionTable? = nil) async throws {
        let schedules = try await self.check(contracts)
        // Before the contracts, so that a worker that attaches again completes an interrupted change.
        for contract in contracts where contract.json?["schedule"] == nil {
            try await self.deleteSchedule(of: contract.name)
        }
        try await self.table.apply(contracts + schedules, basis: basis?.digest(around: contracts + schedules))
        for schedule in schedules { _ = await self.schedules.update(schedule.name) }
    }

    /// Checks the channels and schedules that the contracts declare, and returns the schedules.
    func check(_ contracts: [ActorDefinition]) async throws -> [ActorDefinition] {
        var schedules: [ActorDefinition] = []
        for contract in contracts {
            guard let spec = contract.json, spec["schedule"] ?? spec["channels"] != nil else { continue }
            let name = ActorDefinition.name(inKey: contract.name)
            do {
                try ChannelInbox.check(function: contract)
                guard let cron = spec["schedule"]?.string else { continue }
                schedules.append(try await self.schedule(name, cron: cron, of: spec, team: contract.team))
            } catch let error as DocumentError {
                throw MeshError(.invalidArgument, "the channels of '\(name)': \(error.message)", hint: error.hint)
            } catch var error as MeshError {
                error.message = "the agent '\(name)': \(error.message)"
                throw error
            }
        }
        return schedules
    }

    private func schedule(_ name: String, cron: String, of spec: JSONValue, team: String?) async throws
        -> ActorDefinition
    {
        do { _ = try Cron(parsing: cron) } catch {
            throw MeshError(.invalidArgument, "its schedule is invalid: \(error)")
        }
        let zone = spec["timezone"]
        let payer = spec[ScheduleStart.payerField]
        if let zone { try TimeZones.system.check(zone.text) }
        let key = ScheduleSpec.keyPrefix + name
        guard self.runtime.definition(named: key) == nil || self.isDeclared(key) else {
            throw MeshError(
                .conflict, "a file defines a schedule of this name", hint: "run 'meshnode delete schedule \(name)'")
        }
        var plan: JSONObject = ["agent": .string(name), "cron": .string(cron)]
        (plan["timezone"], plan[ScheduleStart.payerField]) = (zone, payer)
        var definition = ActorDefinition(
            name: key, path: try PathPattern("/meshnode/" + key),
            handler: .named(kind: ScheduleSpec.kind, spec: JSON.encode(JSONValue.object(plan))), source: Self.source)
        guard let team else { return definition }
        try definition.assign(to: team)
        if !self.isDeclared(key) { try await Namespaces(self.runtime).checkMayDefine([definition], in: team) }
        return definition
    }

    /// Deletes the schedule that the definition with this key has declared, if any.
    func deleteSchedule(of agent: String) async throws {
        let name = ActorDefinition.name(inKey: agent)
        let key = ScheduleSpec.keyPrefix + name
        guard agent == AgentCatalog.key(of: name), self.isDeclared(key) else { return }
        if let reservation = try Namespaces(self.runtime).reservation(for: key, deletedBy: .admin) {
            try await self.table.apply([reservation])
        }
        // Another worker of the agent may have been first.
        do { try await self.table.delete(key) } catch let error as MeshError where error.code == .notFound {}
        _ = await self.schedules.update(key)
    }

    func refuseDeclared(_ keys: [String]) throws(MeshError) {
        guard let name = keys.first(where: self.isDeclared).map(ActorDefinition.name(inKey:)) else { return }
        throw MeshError(
            .conflict, "the schedule '\(name)' is declared in its agent's code",
            hint: "change it there, or run 'meshnode schedule pause \(name)'")
    }

    private func isDeclared(_ key: String) -> Bool { self.runtime.definition(named: key)?.source == Self.source }
}
