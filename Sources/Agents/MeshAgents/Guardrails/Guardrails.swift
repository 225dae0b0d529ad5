internal import MeshAPI
internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import Synchronization

/// An agent's `spec.guardrails`. A rule that cannot be checked fails the run, whatever its action.
struct Guardrails: Sendable {
    private static let classifierTimeout = Duration.seconds(120)

    var inputRules: [Guardrail] = []
    var outputRules: [Guardrail] = []
    /// The rules as they were written, if steps would show what they remove; see `GuardedSteps`.
    var forSteps: JSONValue?

    var classifiers: [String] { (self.inputRules + self.outputRules).compactMap(\.classifier) }

    /// Whether a rule keeps some content out of the answer.
    var hidesText: Bool {
        self.outputRules.contains {
            $0.action != .warn && (!$0.detectors.isEmpty || $0.classifier != nil || $0.allowed != nil)
        }
    }

    var limitsCost: Bool {
        (self.inputRules + self.outputRules).contains { $0.cost?.turn.cost != nil || $0.cost?.session.cost != nil }
    }

    /// The run as the pattern sees it: with the input, and a conversation that the caller keeps, redacted.
    func input(of run: RunContext) async throws -> RunContext {
        // A child's events would show what the rules remove from the answer.
        if self.hidesText { run.host.node?.hideChildren() }
        guard !self.inputRules.isEmpty else { return run }
        let (input, detectors) = try await self.apply(self.inputRules, to: run.input, side: "input", in: run)
        return RunContext(run.host, input: input, variables: try await self.variables(of: run, known: detectors))
    }

    /// A message that steers the run, as the model may see it. The keys of its steps begin with `key`.
    func steering(_ input: JSONValue, key: String, in run: RunContext) async throws -> JSONValue {
        try await self.apply(self.inputRules, to: input, side: "input", prefix: key, in: run).value
    }

    func output(_ value: JSONValue, in run: RunContext) async throws -> JSONValue {
        for (index, rule) in (self.inputRules + self.outputRules).enumerated() where rule.cost != nil {
            let key = "guardrail/cost/\(index)"
            do {
                _ = try await run.step("guardrail", name: rule.type, key: key) { _ -> Bool in
                    try await Self.checkCost(rule, of: run, withSession: rule.action == .warn)
                    return true
                }
            } catch is AgentError where rule.action == .warn {}
        }
        return try await self.apply(self.outputRules, to: value, side: "output", in: run).value
    }

    /// Nil if the whole answer must be checked first. JSON can hide text in escapes.
    func stream(isStructured: Bool) -> GuardedStream? {
        guard self.outputRules.allSatisfy(\.allowsStreaming),
            !self.inputRules.contains(where: { $0.action != .warn && $0.cost?.turn.cost != nil })
        else { return nil }
        let rules = self.outputRules.filter { $0.action == .redact }
        let detectors = rules.flatMap(\.detectors)
        let limit = Self.limit(of: rules)
        return isStructured && !(detectors.isEmpty && limit.isUnlimited)
            ? nil : GuardedStream(detectors: detectors, limit: limit)
    }

    /// Call it inside a step: usage depends on timing.
    func checkCost(of run: RunContext) async throws {
        for rule in self.inputRules + self.outputRules where rule.action != .warn {
            try await Self.checkCost(rule, of: run, withSession: true)
        }
    }

    private static func checkCost(_ rule: Guardrail, of run: RunContext, withSession: Bool) async throws {
        guard let limit = rule.cost else { return }
        let withSession = withSession && limit.session != Budget()
        guard let usage = try await run.host.node?.usage(withSession: withSession) else { return }
        var excess = limit.turn.error(for: usage.run)?.message
        if withSession {
            let total = usage.run + usage.session
            excess = excess ?? limit.session.error(for: total).map { "with its session, \($0.message)" }
        }
        guard let excess else { return }
        throw rule.action == .warn ? AgentError(.guardrailWarning, excess) : rule.blocked(excess)
    }

    /// All rules judge the original text. Then matches are replaced, and then the text is cut.
    private func apply(
        _ rules: [Guardrail], to value: JSONValue, side: String, prefix: String? = nil, in run: RunContext
    ) async throws
        -> (value: JSONValue, detectors: [Detector])
    {
        guard !rules.isEmpty else { return (value, []) }
        let texts = value.texts
        let text = texts.map(\.text).joined(separator: "\n")
        var redacting: [Detector] = []
        var redactions: [(rule: Guardrail, reason: String, key: String)] = []
        for (index, rule) in rules.enumerated() {
            let key = "\(prefix ?? "guardrail/" + side)/\(index)"
            let found = try await Self.classify(text, by: rule, key: key + StepKey.classifierSuffix, in: run)
            let detectors = try rule.detectors(with: found)
            if rule.action == .redact { redacting += detectors }
            // A topic, or a classifier's verdict on the whole text, cannot be redacted.
            var reason = try Self.offTopic(text, found: found, rule)
            let redacts = reason == nil && rule.action == .redact
            reason =
                try reason ?? Self.finding(of: detectors, in: texts) ?? (rule.length.cuts(text) ? "is too long" : nil)
            guard let reason else { continue }
            if !redacts {
                try await rule.enforce("the \(side) \(reason)", key: key, in: run)
            } else if try texts.contains(where: { try rule.changes($0, detectors) }) {
                redactions.append((rule, "the \(side) \(reason)", key))
            }
        }
        for (rule, reason, key) in redactions { try await rule.noteRedaction(reason, key: key, in: run) }
        let limit = Self.limit(of: rules.filter { $0.action == .redact })
        var hasCut = false
        let result = try value.mapTexts {
            var limit = limit
            let text = limit.take(try Self.redact($0.text, redacting, label: $0.label), isLast: true)
            hasCut = hasCut || limit.hasCut
            return text
        }
        if hasCut { await Self.warn(ofCut: "the \(side)", in: run) }
        return (result, redacting)
    }

    static func warn(ofCut subject: String, in run: RunContext) async {
        await (try? SessionRun(of: run))?.warn("a guardrail has cut \(subject) at its limit")
    }

    private static func offTopic(_ text: String, found: [String], _ rule: Guardrail) throws -> String? {
        var isAllowed = try rule.allowed?.matches(in: text).isEmpty != true
        if rule.classifier != nil {
            if let reason = rule.objection(to: found) { return reason }
            let topics = Set(found.map { $0.lowercased() })
            isAllowed = rule.allowedTopics.isEmpty || rule.allowedTopics.contains { topics.contains($0.lowercased()) }
        }
        return isAllowed ? nil : "is about none of the allowed topics"
    }

    /// The names, topics or kinds of content that the rule's classifier finds.
    static func classify(_ text: String, by rule: Guardrail, key: String, in run: RunContext) async throws
        -> [String]
    {
        guard let agent = rule.classifier else { return [] }
        var input: [String: JSONValue] = ["text": .string(text)]
        if rule.type == "topic_filter" {
            input["topics"] = .array((rule.blockedTopics + rule.allowedTopics).map(JSONValue.string))
        }
        func failure(_ cause: String) -> AgentError {
            AgentError(.guardrailFailed, "the classifier \(agent) \(cause)", hint: "the run's steps name its run")
        }
        let answer: JSONValue
        do { answer = try await run.call(agent, .object(input), timeout: self.classifierTimeout, key: key) } catch let
            error as AgentError
        {
            throw failure("has failed with \(error.code)")
        }
        guard let found = self.found(in: answer) else {
            throw failure("did not answer with a list of up to 1,000 short strings")
        }
        return found
    }

    /// Nil if a classifier's answer is invalid.
    static func found(in answer: JSONValue) -> [String]? {
        let value = answer.string.flatMap { Pattern.json(in: $0) } ?? answer
        guard let entries = (value["names"] ?? value["topics"] ?? value).array, entries.count <= 1_000,
            entries.allSatisfy({ $0.string != nil && $0.text.utf8.count <= 1_024 })
        else { return nil }
        return entries.map(\.text).filter { !$0.isEmpty }
    }

    /// A pattern may span several texts, and a number depends on its label.
    static func finding(of detectors: [Detector], in texts: [LabeledText]) throws -> String? {
        let joined = [LabeledText(text: texts.map(\.text).joined(separator: "\n"))]
        return try detectors.first { detector in
            try (detector.refine == nil ? joined : texts).contains {
                try !detector.matches(in: $0.text, label: $0.label).isEmpty
            }
        }.map { "contains \($0.finding)" }
    }

    static func redact(_ text: String, _ detectors: [Detector], label: String = "") throws -> String {
        let matches = try detectors.flatMap { try $0.matches(in: text, label: label) }
        return Detector.redact(text, matches, in: 0..<text.utf8.count)
    }

    static func limit(of rules: [Guardrail]) -> LengthLimit {
        rules.reduce(LengthLimit()) { $0.merged(with: $1.length) }
    }
}

extension Guardrails: Decodable {
    init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        self.init(inputRules: try fields.optional("input") ?? [], outputRules: try fields.optional("output") ?? [])
        guard self.inputRules.count + self.outputRules.count <= 32 else {
            throw decoder.error("must have at most 32 rules")
        }
        if self.outputRules.contains(where: { $0.action != .warn }) || !self.classifiers.isEmpty {
            var rules: JSONObject = [
                "input": try fields.optional("input") ?? [], "output": try fields.optional("output") ?? [],
            ]
            if decoder.isLenient { rules["apiVersion"] = "astromesh/v1" }
            self.forSteps = .object(rules)
        }
    }
}

extension Guardrails {
    /// A compiled agent in which each topic filter without an action has `action: block`.
    ///
    /// The default is stored, so that an open run keeps the action that it began with, on a node of any version.
    static func statingActions(in compiled: JSONValue) -> JSONValue {
        guard var top = compiled.object, var spec = top["spec"]?.object, let sides = spec["guardrails"]?.object else {
            return compiled
        }
        func stating(_ rule: JSONValue) -> JSONValue {
            guard var fields = rule.object, fields["type"]?.string == "topic_filter", fields["action"]?.string == nil
            else { return rule }
            fields["action"] = .string("block")
            return .object(fields)
        }
        let stated = sides.mapValues { side -> JSONValue in
            guard let rules = side.array else { return side }
            return .array(rules.map(stating))
        }
        spec["guardrails"] = .object(stated)
        top["spec"] = .object(spec)
        return .object(top)
    }
}

extension Guardrail {
    /// Whether redacting alters the text.
    func changes(_ found: LabeledText, _ detectors: [Detector]) throws -> Bool {
        try self.length.cuts(found.text) || Guardrails.redact(found.text, detectors, label: found.label) != found.text
    }
}

/// A string in a JSON value, with the key of the nearest member that contains it.
struct LabeledText {
    var label = ""
    var text: String
}
