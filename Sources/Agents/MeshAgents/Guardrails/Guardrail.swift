internal import MeshAPI
internal import MeshDocuments
internal import MeshRuns

/// One rule of an agent's `spec.guardrails`.
struct Guardrail: Sendable, Decodable {
    enum Action: String, Sendable { case warn, redact, block }

    /// Limits on what a run, and its session with it, may use.
    struct CostLimit: Sendable {
        var turn: Budget
        var session: Budget
    }

    private static let types = ["pii_detection", "topic_filter", "content_filter", "max_length", "cost_limit"]
    private static let listMax = 1_000

    let type: String
    let action: Action
    /// Replaces the error's text when the rule blocks.
    let message: String?
    /// What the text must not contain.
    private(set) var detectors: [Detector] = []
    /// The text must contain one of these.
    private(set) var allowed: Detector?
    private(set) var allowedTopics: [String] = []
    private(set) var blockedTopics: [String] = []
    /// An agent that lists the names, the topics or the kinds of blocked content in the text.
    private(set) var classifier: String?
    private(set) var length = LengthLimit()
    private(set) var cost: CostLimit?

    init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        func list(_ keys: String...) throws -> [String] {
            try keys.flatMap { key in
                let entries: [String] = try fields.optional(key) ?? []
                guard entries.count <= Self.listMax,
                    entries.allSatisfy({ 1...Detector.phraseBytesMax ~= $0.utf8.count })
                else {
                    throw fields.error(
                        key, "must list at most \(Self.listMax) texts of 1 to \(Detector.phraseBytesMax) bytes")
                }
                return entries
            }
        }
        func classifier() throws -> String? { try fields.has("classifier") ? fields.agentName("classifier") : nil }

        self.type = try fields.requiredChoice("type", among: Self.types)
        self.message = try fields.optional("message")
        let word = try fields.choice("action", among: ["warn", "redact", "block", "truncate", "reject"])
        let chosen: Action? = word.map { Action(rawValue: $0) ?? ($0 == "reject" ? .block : .redact) }
        var standard = Action.redact
        switch self.type {
        case "pii_detection":
            self.detectors = try Self.entities(in: fields, of: decoder).map(\.detector) + Detector.names(list("names"))
            self.classifier = try classifier()
        case "topic_filter":
            // `Guardrails.statingActions` gives a new definition its action.
            standard = .warn
            if chosen == nil {
                decoder.refuse("has no action, so it only warns", hint: "apply it again, and it blocks")
            }
            self.blockedTopics = try list("blocked_topics", "forbidden_topics")
            self.allowedTopics = try list("allowed_topics")
            self.classifier = try classifier()
            guard self.classifier == nil else { break }
            self.detectors = try self.blockedTopics.map {
                try Detector(phrases: [$0], finding: "the blocked topic '\($0)'")
            }
            self.allowed = self.allowedTopics.isEmpty ? nil : try Detector(phrases: self.allowedTopics, finding: "")
        case "content_filter":
            let patterns: [String] = try fields.optional("blocked_patterns") ?? []
            for (index, pattern) in patterns.enumerated() {
                do throws(InvalidValue) {
                    // Astromesh ignores case.
                    let regex = try BoundedRegex((decoder.isLenient ? "(?i)" : "") + pattern, isUnicode: true)
                    self.detectors.append(Detector(regex: regex, finding: "blocked content", replacement: "[FILTERED]"))
                } catch {
                    throw decoder.error("is not a regular expression: \(error)", at: ["blocked_patterns", "\(index)"])
                }
            }
            self.detectors += try list("forbidden_keywords").map {
                try Detector(phrases: [$0], finding: "blocked content")
            }
            self.classifier = try fields.newer("classifier", isLimit: true) { try classifier() }
        case "max_length":
            let characters =
                try fields.integer("max_chars", in: 1...Int.max) ?? fields.integer("max_characters", in: 1...Int.max)
            if characters == nil { decoder.refuse("has no limit, so it cuts at 10,000", hint: "give it max_chars") }
            self.length.characters = characters ?? 10_000
        default:
            let limit = CostLimit(
                turn: Budget(cost: try fields.optional("max_cost_per_turn")),
                session: Budget(
                    tokens: try fields.integer("max_tokens_per_session", in: 1...Int.max),
                    cost: try fields.optional("max_cost_per_session")))
            self.cost = limit.turn == Budget() && limit.session == Budget() ? nil : limit
            var tokens = try fields.integer("max_tokens_per_turn", in: 1...1_000_000_000)
            if tokens == nil, self.cost == nil {
                decoder.refuse(
                    "has no limit, so it cuts the text at 500 tokens",
                    hint: "give it a limit, such as max_cost_per_turn or max_tokens_per_turn")
                tokens = 500
            }
            self.length.words = tokens.map { $0 * 10 / 13 }
        }
        self.action = chosen ?? standard
        let hasTopics = !(self.blockedTopics + self.allowedTopics).isEmpty
        if !self.readsText, !hasTopics, self.length.isUnlimited, self.cost == nil {
            let needed = ["pii_detection": "entities or names", "topic_filter": "blocked_topics or allowed_topics"]
            let fix = needed[self.type] ?? "blocked_patterns or forbidden_keywords"
            decoder.refuse("checks nothing", hint: "give it \(fix), or remove it")
        }
    }

    private static func entities(in fields: FieldReader, of decoder: any Decoder) throws -> [Detector.Entity] {
        guard let names = try fields.optional("entities", as: [String].self) else { return Detector.Entity.allCases }
        let known = "the known ones are " + Detector.Entity.allCases.map(\.rawValue).joined(separator: ", ")
        for (index, name) in names.enumerated() where Detector.Entity(named: name) == nil {
            let problem = "has the unknown value '\(name.prefix(64))'"
            let path = ["entities", "\(index)"]
            guard decoder.isLenient else { throw decoder.error(problem, at: path, hint: known) }
            decoder.refuse("\(problem), so such data is not detected", at: path, hint: known)
        }
        return names.compactMap(Detector.Entity.init(named:))
    }

    /// Whether the rule can be applied to a text that is still growing. A free pattern has no bound on its length.
    var allowsStreaming: Bool {
        if self.action == .warn { return true }
        guard self.cost?.turn.cost == nil, self.classifier == nil, self.allowed == nil else { return false }
        if self.detectors.isEmpty, self.length.isUnlimited { return true }
        return self.action == .redact && (self.type == "pii_detection" || self.detectors.isEmpty)
    }

    /// Whether the rule objects to something that a text may contain.
    var readsText: Bool {
        !self.detectors.isEmpty
            || self.classifier != nil && (self.type != "topic_filter" || !self.blockedTopics.isEmpty)
    }

    /// With those for the names that the classifier has found.
    func detectors(with found: [String]) throws -> [Detector] {
        try self.detectors + (self.type == "pii_detection" ? Detector.names(found) : [])
    }

    /// Why the classifier's answer rules out the text as a whole. Nil if it does not.
    func objection(to found: [String]) -> String? {
        // The answer may quote the text, so the reason does not repeat it.
        if self.type == "content_filter" { return found.isEmpty ? nil : "contains blocked content" }
        let topics = Set(found.map { $0.lowercased() })
        return self.blockedTopics.first { topics.contains($0.lowercased()) }.map {
            "is about the blocked topic '\($0)'"
        }
    }

    /// Blocks the run, or adds a warning to it.
    func enforce(_ reason: String, key: String, in run: RunContext) async throws {
        let error = self.action == .warn ? AgentError(.guardrailWarning, reason) : self.blocked(reason)
        try await self.show(key: key, in: run) { throw error }
        if self.action != .warn { throw error }
    }

    /// Shows that the rule removes something.
    func noteRedaction(_ reason: String, key: String, in run: RunContext) async throws {
        try await self.show(key: key, in: run) { ["action": "redact", "reason": .string(reason)] }
    }

    /// The step decides nothing, since a fork may have copied it from a run with other rules.
    private func show(key: String, in run: RunContext, _ decision: () throws -> JSONValue) async throws {
        do {
            _ = try await run.step("guardrail", name: self.type, key: key) { _ in try decision() }
        } catch is AgentError {}
    }

    func blocked(_ reason: String) -> AgentError {
        AgentError(.guardrailBlocked, self.message ?? "the guardrail \(self.type) has blocked the run: \(reason)")
    }
}
