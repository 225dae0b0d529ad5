internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshRuns
internal import MeshWorkers

// The input rules, for all that a client supplies besides the input.
//
// `allowed_topics` asks what a request is about, so it applies to the input alone. Lengths apply to messages, and not to
// files and context.
extension Guardrails {
    /// What the rules have found in some texts.
    private struct Verdict {
        /// What to replace. It includes the matches of `block` rules.
        var detectors: [Detector] = []
        /// A classifier has found a blocked topic or blocked content, which cannot be redacted.
        var isOffTopic = false
    }

    private static let filtered = "[FILTERED]"

    /// What a person says with an answer. The model must learn of the answer, so a `block` rule only filters.
    func comment(_ text: String, key: String, in run: RunContext) async throws -> String {
        let verdict = try await self.judge([text], "a comment", key: key, blocks: false, in: run)
        return verdict.isOffTopic ? Self.filtered : try self.cleaned(text, verdict.detectors)
    }

    /// The instructions of a workspace, which a `block` rule stops the run for. Like other files, they are not measured.
    func guidance(_ text: String, key: String, in run: RunContext) async throws -> String {
        let verdict: Verdict
        do {
            verdict = try await self.judge(
                labeled: [LabeledText(text: text)], "AGENTS.md", key: key, blocks: true, measures: false, in: run)
        } catch var error as AgentError where error.has(.guardrailBlocked) {
            error.hint =
                "send a corrected AGENTS.md as a file of the run, or rewind the session to before it was written"
            throw error
        }
        let redacted = try Self.redact(text, verdict.detectors)
        return redacted == text ? text : redacted + "\n\n[An input guardrail has redacted parts of these instructions.]"
    }

    /// The context with the conversation that the caller keeps, and the caller's tools, redacted.
    ///
    /// - Parameter known: finds what was replaced in the input.
    func variables(of run: RunContext, known: [Detector]) async throws -> [String: JSONValue] {
        let conversation = SuppliedConversation(in: run.variables)
        var messages = conversation.messages
        let turn = messages.indices.suffix(conversation.turnCount)
        let system = messages.indices.filter { messages[$0].role == .system }
        let results = turn.filter { messages[$0].role == .tool || messages[$0].role == .user }
        for (indices, subject, key) in [
            (system, "a system message", "system"), (results, "a tool's result", "results"),
        ] {
            let verdict = try await self.judge(
                indices.map { messages[$0].content }, subject, key: "guardrail/" + key, blocks: true, in: run)
            for index in indices {
                messages[index].content = try self.cleaned(messages[index].content, known + verdict.detectors)
            }
        }
        let judged = Set(system + results)
        let earlier = messages.indices.filter { !judged.contains($0) }
        try await self.filter(&messages, at: earlier[...], known: known, key: "guardrail/earlier", in: run)
        try await run.host.node?.filterCaseHistory {
            try await self.filter(&$0, at: Array($0.indices)[...], known: known, key: "guardrail/history", in: run)
        }
        var variables = run.variables.merging(SuppliedConversation(messages).variables) { $1 }
        guard var request = ClientRequest(in: variables) else { return variables }
        // Names and the rest of a schema are for programs, and an example in a description must not block every run.
        let detectors = known + self.inputRules.filter { $0.action != .warn }.flatMap(\.detectors)
        func redacted(_ schema: JSONValue) throws -> JSONValue {
            try schema.mapTexts { $0.label == "description" ? try Self.redact($0.text, detectors) : $0.text }
        }
        for (index, tool) in request.tools.enumerated() {
            request.tools[index].description = try Self.redact(tool.description, detectors)
            request.tools[index].parameters = try redacted(tool.parameters)
        }
        request.format = try request.format.map(redacted)
        variables.merge(request.variables) { $1 }
        return variables
    }

    /// Renders a prompt with the context redacted. Only what the prompt shows can block the run, and tools get the
    /// context as it was sent.
    func prompt(in run: RunContext, _ render: (RunContext) throws -> String) async throws -> String {
        let original = try render(run)
        let context = run.variables.filter { !["_conversation", "_request", "_response"].contains($0.key) }
        guard !self.inputRules.isEmpty, !context.isEmpty, !original.isEmpty else { return original }
        // The mesh writes `channel`, and its sender is often a phone number.
        let shown = JSONValue.object(context.filter { $0.key != "channel" }).texts.filter {
            original.contains($0.text) || original.contains(JSONValue.string($0.text).json)
        }
        let verdict = try await self.judge(
            labeled: shown, "the context", key: "guardrail/context", blocks: true, measures: false, in: run)
        let redacted = try JSONValue.object(context).mapTexts {
            try Self.redact($0.text, verdict.detectors, label: $0.label)
        }
        let variables = run.variables.merging(redacted.object?.dictionary ?? [:]) { $1 }
        return try render(RunContext(run.host, input: run.input, variables: variables))
    }

    /// A model that gets the user's files with their text redacted.
    func guardingFiles(of run: RunContext, for model: any ChatModel, guardian: OrphanGuard?) async throws
        -> any ChatModel
    {
        let rules = self.inputRules.filter(\.readsText)
        guard !rules.isEmpty else { return model }
        var guarded = GuardedFiles(model: model, guardian: guardian)
        guarded.detectors = rules.filter { $0.action != .warn }.flatMap(\.detectors)
        guard rules.contains(where: { $0.action != .redact || $0.classifier != nil }) else { return guarded }
        for (files, key) in [(run.files, "guardrail/files"), (run.earlierFiles, "guardrail/earlier-files")] {
            var texts: [LabeledText] = []
            for file in files {
                let bytes = DocumentFormat(mediaType: file.mediaType) == nil ? [] : try await run.bytes(of: file)
                let text = try await GuardedFiles.text(of: file, bytes: bytes, guardian: guardian)
                texts += [file.name, text ?? ""].map { LabeledText(text: $0) }
            }
            let verdict = try await self.judge(
                labeled: texts, "a file", key: key, blocks: key == "guardrail/files", measures: false, in: run)
            guarded.detectors += verdict.detectors.filter { $0.finding == Detector.nameFinding }
            if verdict.isOffTopic { guarded.withheld.formUnion(files.compactMap(\.blob)) }
        }
        return guarded
    }

    /// For the messages of runs that were stopped before the rules had seen them. Each is judged as its run's input
    /// would have been, and nothing is left of one that is blocked.
    func filter(_ messages: inout [ChatMessage], key: String, in run: RunContext) async throws {
        for (index, message) in messages.enumerated() {
            do {
                messages[index] = try await self.admitted(message, key: "\(key)/message-\(index)", in: run)
            } catch let error as AgentError where error.has(.guardrailBlocked) {
                messages[index] = ChatMessage(message.role, Self.filtered)
            }
        }
    }

    private func admitted(_ original: ChatMessage, key: String, in run: RunContext) async throws -> ChatMessage {
        var message = original
        // The session has only the text of the input. Where that is JSON, its escapes could hide a match, and its
        // member names could supply an allowed topic. It may also have been sent as a text, so both forms must pass.
        if let value = try? JSON.decode(JSONValue.self, from: message.content.utf8),
            value.object != nil || value.array != nil, value.depth <= AgentLimits.valueDepthMax
        {
            let passed = try await self.steering(value, key: key + "/value", in: run)
            if passed != value { message.content = passed.text }
        }
        message.content = try await self.steering(.string(message.content), key: key + "/text", in: run).text
        guard var files = message.files else { return message }
        let verdict = try await self.judge(
            labeled: files.map { LabeledText(text: $0.name) }, "a file", key: key + "/files", blocks: true,
            measures: false, in: run)
        for index in files.indices { files[index].name = try Self.redact(files[index].name, verdict.detectors) }
        message.files = files
        return message
    }

    /// A client sends a message that was blocked again, as part of the conversation, so these are only filtered. If a
    /// classifier objects to them, halving finds the ones that it means.
    private func filter(
        _ messages: inout [ChatMessage], at indices: ArraySlice<Int>, known: [Detector], key: String,
        in run: RunContext
    ) async throws {
        let texts = indices.flatMap { [messages[$0].content] + (messages[$0].toolCalls ?? []).map(\.arguments) }
        let verdict = try await self.judge(texts, "an earlier message", key: key, blocks: false, in: run)
        if verdict.isOffTopic, indices.count > 1 {
            let half = indices.count / 2
            try await self.filter(&messages, at: indices.prefix(half), known: known, key: key + "/a", in: run)
            return try await self.filter(&messages, at: indices.dropFirst(half), known: known, key: key + "/b", in: run)
        }
        let detectors = known + verdict.detectors
        for index in indices {
            let message = messages[index]
            messages[index].content = verdict.isOffTopic ? Self.filtered : try self.cleaned(message.content, detectors)
            messages[index].toolCalls = try message.toolCalls?.map { call in
                // Providers refuse arguments that are not JSON.
                let value = (try? JSON.decode(JSONValue.self, from: call.arguments.utf8)) ?? .string(call.arguments)
                let redacted = try value.mapTexts { try Self.redact($0.text, detectors, label: $0.label) }
                let arguments = verdict.isOffTopic ? "{}" : redacted == value ? call.arguments : redacted.text
                return ToolCall(id: call.id, name: call.name, arguments: arguments)
            }
        }
    }

    private func cleaned(_ text: String, _ detectors: [Detector]) throws -> String {
        var limit = Self.limit(of: self.inputRules.filter { $0.action != .warn })
        return limit.take(try Self.redact(text, detectors), isLast: true)
    }

    private func judge(_ texts: [String], _ subject: String, key: String, blocks: Bool, in run: RunContext)
        async throws -> Verdict
    {
        try await self.judge(
            labeled: texts.map { LabeledText(text: $0) }, subject, key: key, blocks: blocks, measures: true, in: run)
    }

    private func judge(
        labeled texts: [LabeledText], _ subject: String, key: String, blocks: Bool, measures: Bool, in run: RunContext
    ) async throws -> Verdict {
        var verdict = Verdict()
        let texts = texts.filter { !$0.text.isEmpty }
        for (index, rule) in self.inputRules.enumerated() {
            let key = "\(key)/\(index)"
            let joined = texts.map(\.text).joined(separator: "\n")
            let found =
                texts.isEmpty || !rule.readsText
                ? [] : try await Self.classify(joined, by: rule, key: key + StepKey.classifierSuffix, in: run)
            let detectors = try rule.detectors(with: found)
            if rule.action != .warn { verdict.detectors += detectors }
            var reason = rule.objection(to: found)
            if reason != nil, rule.action != .warn { verdict.isOffTopic = true }
            if rule.action == .redact && reason == nil || rule.action != .warn && !blocks {
                if measures, texts.contains(where: { rule.length.cuts($0.text) }) {
                    await Self.warn(ofCut: subject, in: run)
                }
                let finding = try reason ?? Self.finding(of: detectors, in: texts)
                if let finding { try await rule.noteRedaction("\(subject) \(finding)", key: key, in: run) }
                continue
            }
            if reason == nil, rule.action != .redact {
                reason = try Self.finding(of: detectors, in: texts)
                if measures, texts.contains(where: { rule.length.cuts($0.text) }) { reason = reason ?? "is too long" }
            }
            if let reason { try await rule.enforce("\(subject) \(reason)", key: key, in: run) }
        }
        return verdict
    }
}
