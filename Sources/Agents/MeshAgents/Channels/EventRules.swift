internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns

/// Which events of a channel start a run, and which input, base, session, user and labels that run has.
struct EventRules: Sendable {
    enum Verdict {
        case start(RunStart, warnings: [String])
        /// The text says why the event starts no run.
        case declined(String)
    }

    /// Patterns for the names of events.
    private let events: [String]?
    private let condition: (source: String, expression: TemplateExpression)?
    private let input: Template?
    private let base: Template?
    private let session: Template?
    private let user: Template?
    private let labels: [String: Template]

    init(_ fields: FieldReader, isSlack: Bool) throws {
        self.events = try fields.newer("events", isLimit: true) { try Self.events(in: fields) }
        self.condition = try fields.newer("when", isLimit: true) { try Self.condition(in: fields) }
        func template(_ key: String) throws -> Template? {
            try fields.newer(key) {
                guard let template: Template = try fields.optional(key) else { return nil }
                guard isSlack else { return try Self.checked(template, key, in: fields) }
                throw fields.error(key, "cannot be set, because a thread is a session of all in it", hint: "remove it")
            }
        }
        (self.session, self.user) = (try template("session"), try template("user"))
        let isWebhook = try fields.optional("type", as: String.self) == "webhook"
        self.input = isWebhook ? try template("input") : nil
        self.base =
            isWebhook
            ? try fields.newer("base") { try template("base").map { try Self.checked(base: $0, in: fields) } } : nil
        let reserved = isSlack ? [SlackThread.senderLabel, SlackThread.channelLabel] : []
        self.labels = try fields.newer("labels") { try Self.labels(in: fields, except: reserved) } ?? [:]
    }

    var hasInput: Bool { self.input != nil }
    var hasBase: Bool { self.base != nil }

    /// Matches every name that the template `session` can give.
    var sessionPattern: String? {
        guard let source = self.session?.source else { return nil }
        let parts = source.split(separator: "{{", omittingEmptySubsequences: false)
        guard !["{%", "{#", "{{-", "-}}"].contains(where: { source.contains($0) }) else {
            return source.prefix { $0 != "{" && !$0.isWhitespace } + "*"
        }
        let rest = parts.dropFirst().map {
            "*" + ($0.split(separator: "}}", omittingEmptySubsequences: false).last ?? "")
        }
        return String(parts[0]) + rest.joined()
    }

    private static func events(in fields: FieldReader) throws -> [String]? {
        let events: [String]? = try fields.optional("events")
        guard events?.isEmpty == true else { return events }
        throw fields.error("events", "is empty, so no event would start a run", hint: "list their names, or remove it")
    }

    private static func condition(in fields: FieldReader) throws -> (source: String, expression: TemplateExpression)? {
        guard let source = try fields.optional("when", as: String.self) else { return nil }
        let expression: TemplateExpression
        do { expression = try TemplateExpression(parsing: source) } catch {
            let hint = source.hasPrefix("{{") ? "it is an expression, so leave out the braces" : error.hint
            throw fields.error("when", "is invalid: \(error.message)", hint: hint)
        }
        try self.check(names: expression.variables, "when", in: fields)
        return (source, expression)
    }

    private static func checked(base: Template, in fields: FieldReader) throws -> Template {
        guard !base.source.contains("{") else { return base }
        do { try AgentBases.check(name: base.source) } catch {
            throw fields.error("base", "is invalid: \(error.message)", hint: error.hint)
        }
        return base
    }

    private static func checked(_ template: Template, _ key: String, in fields: FieldReader) throws -> Template {
        try self.check(names: template.leadingVariables, key, in: fields)
        if key == "input", template.source.allSatisfy(\.isWhitespace) {
            throw fields.error(key, "is empty, so no event would start a run", hint: "write a template, or remove it")
        }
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
        guard case .start(let start, _) = try self.verdict(on: start, event: event) else { return nil }
        return start
    }

    /// - Parameter aliases: further names of the event, beside `channel.event`.
    func verdict(on start: RunStart, event: JSONValue, aliases: [String] = []) throws(MeshError) -> Verdict {
        let origin = start.variables["channel"] ?? .null
        let names = [origin["event"]?.string ?? "message"] + aliases
        if let events, !events.contains(where: { pattern in names.contains { Caller.matches($0, pattern) } }) {
            let named = names.map { "'\($0.prefix(64))'" }.joined(separator: " or ")
            return .declined(
                "the event \(named) matches none of the channel's events: \(events.joined(separator: ", "))")
        }
        // GitHub pings a new webhook, which is no event of the repository.
        if self.events == nil, names[0] == "ping", origin["sender"] == "github" {
            return .declined("a ping starts a run only if the channel's events name it")
        }
        let variables = ["event": event, "channel": origin]
        var start = start
        var warnings: [String] = []
        var field = "when"
        do throws(AgentError) {
            if let condition, try !condition.expression.holds(for: variables) {
                return .declined("the channel's when does not hold: \(condition.source.clipped(to: 500))")
            }
            // An event that lacks a field gets no session, and does not share the rest of a name with others.
            field = "session"
            if let session { start.session = try session.renderWhole(variables) }
            field = "user"
            if let user { start.user = try user.renderWhole(variables) }
            field = "labels"
            for (name, template) in self.labels {
                start.labels[name] = try template.renderWhole(variables).map { clipped($0, toBytes: 256) }
            }
            field = "base"
            if let base {
                start.base = try base.renderWhole(variables)
                if start.base == nil {
                    warnings.append("the channel's base is empty for this event, so the run names none")
                }
            }
            field = "input"
            if let input {
                let whole = try input.renderWhole(variables)
                let text = if let whole { whole } else { try input.render(variables) }
                guard !text.allSatisfy(\.isWhitespace) else {
                    return .declined("the channel's input is empty for this event")
                }
                if whole == nil {
                    warnings.append("the channel's input uses a value that is missing or empty in this event")
                }
                start.input = .string(text)
            }
        } catch {
            throw MeshError(
                .invalidArgument, "the channel's rules fail for this event: \(error.message)",
                hint: "correct its \(field)")
        }
        if let name = start.base { try AgentBases.check(name: name) }
        return .start(start, warnings: warnings)
    }
}

extension [Channel] {
    /// For the `spec` of an agent or a flow that has no workspace.
    func refuseBases(in spec: FieldReader) throws {
        let _: Bool? = try spec.newer("channels") {
            guard self.contains(where: \.rules.hasBase) else { return nil }
            throw spec.error(
                "channels", "names a base, but there is no workspace",
                hint: "remove base; it needs an agent with the tool 'workspace' or 'run_code', or a worker's function")
        }
    }
}
