internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshEngine
internal import MeshRuns

/// Which events of a channel start a run, and which session, user and labels that run has.
struct EventRules: Sendable {
    /// Patterns for the names of events.
    private let events: [String]?
    private let condition: TemplateExpression?
    private let session: Template?
    private let user: Template?
    private let labels: [String: Template]

    init(_ fields: FieldReader, isSlack: Bool) throws {
        self.events = try fields.newer("events") { try Self.events(in: fields) }
        self.condition = try fields.newer("when") { try Self.condition(in: fields) }
        func template(_ key: String) throws -> Template? {
            try fields.newer(key) {
                guard let template: Template = try fields.optional(key) else { return nil }
                guard isSlack else { return try Self.checked(template, key, in: fields) }
                throw fields.error(key, "cannot be set, because a thread is a session of all in it", hint: "remove it")
            }
        }
        (self.session, self.user) = (try template("session"), try template("user"))
        let reserved = isSlack ? [SlackThread.senderLabel, SlackThread.channelLabel] : []
        self.labels = try fields.newer("labels") { try Self.labels(in: fields, except: reserved) } ?? [:]
    }

    private static func events(in fields: FieldReader) throws -> [String]? {
        let events: [String]? = try fields.optional("events")
        guard events?.isEmpty == true else { return events }
        throw fields.error("events", "is empty, so no event would start a run", hint: "list their names, or remove it")
    }

    private static func condition(in fields: FieldReader) throws -> TemplateExpression? {
        let condition = try fields.optional("when", as: String.self).map { source in
            do { return try TemplateExpression(parsing: source) } catch let error as TemplateSyntaxError {
                let hint = source.hasPrefix("{{") ? "it is an expression, so leave out the braces" : error.hint
                throw fields.error("when", "is invalid: \(error.message)", hint: hint)
            }
        }
        try self.check(names: condition?.variables ?? [], "when", in: fields)
        return condition
    }

    private static func checked(_ template: Template, _ key: String, in fields: FieldReader) throws -> Template {
        try self.check(names: template.leadingVariables, key, in: fields)
        guard template.source.hasPrefix("event."), !template.source.contains("{") else { return template }
        throw fields.error(key, "is a template", hint: "write \"{{ \(template.source.prefix(64)) }}\"")
    }

    private static func check(names: Set<String>, _ key: String, in fields: FieldReader) throws {
        guard let name = names.subtracting(["event", "channel"]).sorted().first else { return }
        throw fields.error(key, "names '\(name.prefix(64))'", hint: "it sees 'event' and 'channel', as in event.action")
    }

    private static func labels(in fields: FieldReader, except reserved: [String]) throws -> [String: Template] {
        let given: [String: Template] = try fields.optional("labels") ?? [:]
        let labels = try given.mapValues { try self.checked($0, "labels", in: fields) }
        do { try RunTags.check(labels.mapValues { _ in "" }) } catch {
            throw fields.error("labels", "is invalid: \(error.message)", hint: error.hint)
        }
        guard let name = reserved.first(where: labels.keys.contains) else { return labels }
        throw fields.error("labels", "has '\(name)', which the channel sets itself", hint: "choose another name")
    }

    /// Nil if the event starts no run. `start` has the variable `channel`.
    func applying(to start: RunStart, event: JSONValue) throws(MeshError) -> RunStart? {
        let origin = start.variables["channel"] ?? .null
        let name = origin["event"]?.string ?? "message"
        // GitHub pings a new webhook, which is no event of the repository.
        let isPing = name == "ping" && origin["sender"] == "github"
        guard self.events?.contains(where: { Caller.matches(name, $0) }) ?? !isPing else { return nil }
        let variables = ["event": event, "channel": origin]
        var start = start
        do throws(AgentError) {
            guard try self.condition?.holds(for: variables) != false else { return nil }
            // An event that lacks a field gets no session, and does not share the rest of a name with others.
            if let session { start.session = try session.renderWhole(variables) }
            if let user { start.user = try user.renderWhole(variables) }
            for (name, template) in self.labels {
                start.labels[name] = try template.renderWhole(variables)?.clipped(to: 256)
            }
        } catch {
            throw MeshError(
                .invalidArgument, "the channel's rules fail for this event: \(error.message)",
                hint: "correct its when, session, user or labels")
        }
        return start
    }
}
