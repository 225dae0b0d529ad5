package import MeshAPI
internal import MeshCore
package import MeshEngine
package import MeshJournal
internal import MeshRuns
internal import MeshStore

/// Puts together what the steps of one run show. It does not apply guardrails, which `MeshAgents` knows.
package struct StepReader: Sendable {
    private static let pageMax = (steps: 500, bytes: 4 << 20)
    private static let hintedStepsMax = 20

    package private(set) var history: RunHistory
    /// The `spec.guardrails` under which its steps were taken.
    package private(set) var guardrails: [JSONValue] = []
    package let audience: StepAudience
    private let service: AgentService
    /// Whether the agent records no steps. It applies to stored steps that do not say so themselves.
    private var isRecordingOff = false
    /// By the key of their first try, with those that a crash has interrupted.
    private var executions: [String: [RunHistory.Step]] = [:]
    private let page: JournalPage
    private let isThorough: Bool
    private var pool = RequestPool([])
    private var conversations: Set<StepRecord.Conversation> = []

    /// A step refers to what another has recorded, which this reader has left out.
    private struct IsIncomplete: Error {}

    /// One step, with its request. Throws `notFound` unless the caller may read the run.
    package static func step(_ key: String, ofRun id: String, for service: AgentService) async throws -> (
        step: StepDetail, reader: StepReader
    ) {
        var reader = try await StepReader(id, for: service, from: 0, isThorough: true)
        return (try await reader.step(key), reader)
    }

    /// The steps from a cursor to the end of its `JournalPage`, as far as they fit one answer.
    package static func steps(ofRun id: String, after cursor: String?, for service: AgentService) async throws -> (
        list: StepList, reader: StepReader
    ) {
        guard let first = Int(cursor ?? "0"), first >= 0 else {
            throw MeshError(.invalidArgument, "'after' is not a cursor", hint: "pass the 'next' of the last answer")
        }
        var reader = try await StepReader(id, for: service, from: first, isThorough: false)
        do { return (try await reader.steps(), reader) } catch is IsIncomplete {
            reader = try await StepReader(id, for: service, from: first, isThorough: true)
            return (try await reader.steps(), reader)
        }
    }

    /// A reader that `isThorough` passes over all entries and their blobs.
    private init(_ id: String, for service: AgentService, from first: Int, isThorough: Bool) async throws {
        guard SystemPath.isSegment(id), var journal = try await JournalReader(of: id, from: 0, using: service.actors),
            service.permissions.maySee(journal.record)
        else { throw MeshError.noRun(id) }
        let record = journal.record
        self.service = service
        self.history = service.permissions.history(id, record)
        self.audience = StepAudience(service, reading: record)
        self.page = try JournalPage(from: first, of: record)
        self.isThorough = isThorough
        var scan = isThorough ? nil : JournalPage.Scan(of: self.page, record)
        var rules: Set<RawJSON> = []
        // The journal indexes of the steps that were waiting when the run parked. They were not tried in vain.
        var parked: Set<Int> = []
        let room = ValueRoom(bytes: Self.pageMax.bytes)
        while var entry = try await journal.next(.none) {
            if case .attempt(let attempt) = entry, attempt.wasParked == true {
                parked.formUnion(self.history.openSteps.compactMap { self.history.steps[$0]?.index })
            }
            if case .began(let start) = entry {
                if let earlier = self.history.steps[start.key], earlier.end == nil, !parked.contains(earlier.index) {
                    self.add(earlier)
                }
                if let own = start.guardrails, rules.insert(own).inserted { self.guardrails.append(own.value) }
            }
            if case .ended(let end) = entry { entry = .ended(try await self.take(end, within: room)) }
            self.history.apply(entry)
            guard let index = scan?.skip(after: entry, at: journal.index - 1) else { continue }
            journal.skip(to: index)
            self.history.skip(to: index)
        }
        for step in self.history.orderedSteps { self.add(step) }
        if self.history.steps.values.allSatisfy({ $0.end?.record == nil && $0.end?.isAbridged != true }) {
            let current = try? service.catalog.find(record.agent, in: service.actors.mesh)
            self.isRecordingOff = current?.agent.contract.recordsSteps == false
        }
        // If the journal has neither records nor rules, the current rules apply.
        let lacksRecords = self.history.steps.values.contains {
            $0.start.kind == .model && $0.end?.isAbridged == false && $0.end?.record == nil
        }
        guard rules.isEmpty, lacksRecords,
            let stored = service.actors.mesh.definition(named: AgentCatalog.key(of: record.agent))
                .flatMap(StoredAgent.init),
            let current = (try? JSON.decode(JSONValue.self, from: stored.spec.utf8))?["spec"]?["guardrails"]
        else { return }
        self.guardrails = [current]
    }

    /// Returns the end as the history keeps it.
    private mutating func take(_ stored: StepEnd, within room: ValueRoom) async throws -> StepEnd {
        let isKept = room.takes(stored, ofKind: self.history.steps[stored.key]?.start.kind ?? .step)
        let end = try await isKept || self.isThorough ? self.service.actors.loadingLargeValues(of: stored) : stored
        self.learn(from: end)
        return isKept ? end : end.abridged()
    }

    /// A step that a later execution has replaced may have added what others refer to.
    private mutating func learn(from end: StepEnd) {
        guard let record = end.decodedRecord else { return }
        self.pool.load(record.additions ?? [])
        if let conversation = record.conversation { self.conversations.insert(conversation) }
    }

    private mutating func whole(_ step: RunHistory.Step) async throws -> RunHistory.Step {
        guard step.end?.isAbridged == true else { return step }
        let end = try await self.service.actors.end(of: step, in: self.history.id, self.history.record)
        self.learn(from: end)
        self.history.restore(end)
        return self.history.steps[step.start.key] ?? step
    }

    private mutating func add(_ step: RunHistory.Step) {
        self.executions[step.start.of ?? step.start.key, default: []].append(step)
    }

    /// By its key, or by a name that no other step has.
    private func find(_ key: String) throws(MeshError) -> RunHistory.Step {
        if let step = self.history.steps[key] { return step }
        let steps = self.history.orderedSteps
        let named = steps.filter { $0.start.name == key }
        if named.count == 1 { return named[0] }
        let titles = (named.isEmpty ? steps : named).map(\.start).map { start -> String in
            guard let name = start.name, !start.key.contains(name) else { return start.key }
            return "\(start.key) (\(name))"
        }
        var hint = "name one of: " + titles.prefix(Self.hintedStepsMax).joined(separator: ", ")
        if titles.count > Self.hintedStepsMax { hint += ", ..." }
        if steps.contains(where: { $0.start.key.hasPrefix(key + "#") }) { hint += "; in a URL, write # as %23" }
        throw MeshError(
            .notFound, "run \(self.history.id) has \(named.isEmpty ? "no step" : "several steps") '\(key.prefix(128))'",
            hint: steps.isEmpty ? "it has no steps" : hint)
    }

    private mutating func step(_ key: String) async throws -> StepDetail {
        let step = try await self.whole(self.find(key))
        let record = step.end?.decodedRecord
        var detail = try await self.detail(of: step, record)
        guard let record, let body = record.request, detail.isWithheld != true else { return detail }
        guard try await self.mayReadRequests() else {
            detail.notes.append(self.audience.note(hiding: "The request is"))
            return detail
        }
        let (sent, isWhole) = try await self.request(body)
        let request = self.audience == .operators ? sent : StepAudience.withoutSystemPrompt(sent)
        if request != sent { detail.notes.append(self.audience.note(hiding: "The system prompt is")) }
        if record.input == nil, record.arguments == nil { detail.input = request } else { detail.request = request }
        if !isWhole {
            detail.notes.append("Parts of the request are no longer stored, such as the messages of a deleted session.")
        }
        return detail
    }

    private mutating func steps() async throws -> StepList {
        var details = [StepDetail]()
        var bytes = 0
        for step in self.history.orderedSteps where self.page.range.contains(step.index) {
            guard details.count < Self.pageMax.steps, bytes < Self.pageMax.bytes else {
                return StepList(steps: details, next: String(step.index))
            }
            let step = try await self.whole(step)
            let detail = try await self.detail(of: step, step.end?.decodedRecord)
            details.append(detail)
            bytes += JSON.encode(detail).count
        }
        return StepList(steps: details, next: self.page.next)
    }

    private func detail(of step: RunHistory.Step, _ record: StepRecord?) async throws -> StepDetail {
        var detail = StepDetail(step: self.history.view(of: step), cursor: String(step.index))
        let result = step.shownResult
        let redactor = self.history.record.redactor
        let reply = step.start.kind == .model && result?["provider"] != nil ? result : nil
        let answered = record?.tries?.last.flatMap { $0.error == nil ? $0 : nil }
        detail.model = answered?.model ?? reply?["model"]?.string ?? step.end?.model
        detail.provider = answered?.provider ?? reply?["provider"]?.string
        detail.tries = self.audience == .browser ? [] : self.tries(of: step, record)
        detail.sources = step.end?.findings?.sources ?? []
        guard step.start.isUnrecorded != true, !self.isRecordingOff else {
            detail.isRecorded = false
            detail.notes = ["The agent has turned recording off."]
            return detail
        }
        guard self.history.concealment != .values else {
            detail.isWithheld = true
            detail.notes = ["The guardrails of a run above it withhold its values."]
            return detail
        }
        // These quote the results of tools, which may be a worker's.
        let quotesTools = step.start.kind == .recall || step.start.key.contains("/cut#")
        let isWorkersTool =
            self.isOfWorker && (step.start.kind == .tool && step.start.node != nil || step.start.isActorCall)
        if self.audience != .operators,
            step.isPython && reply == nil || isWorkersTool || quotesTools || step.start.key == "memory/knowledge"
                || self.audience == .browser && !self.isInConversation(step)
        {
            detail.isWithheld = true
            detail.notes = [self.audience.note(hiding: "Its input and output are")]
            return detail
        }
        var input = step.start.message?.value ?? record?.input ?? step.start.arguments
        if let packed = record?.arguments {
            var isWhole = true
            input = self.pool.restore(packed) { _, _ in
                isWhole = false
                return RequestPool.gap
            }
            guard isWhole || self.isThorough else { throw IsIncomplete() }
        }
        if let question = detail.step.question {
            input = ["prompt": .string(question.prompt), "schema": question.shown.schema]
        } else if let id = step.start.child {
            let child = try await self.service.actors.start(ofRun: id)
            // The guardrails of this run apply to the input, and no run above it conceals it.
            input = child.flatMap { self.service.permissions.maySee($0.record) ? $0.input : nil }
            if input == nil { detail.notes.append("The input is that of the run \(id), which is not available.") }
        } else if input == nil, record == nil, detail.step.ended == nil, step.start.isWait != true {
            detail.notes.append("The input is recorded when the step ends.")
        } else if input == nil, record == nil, reply != nil || step.start.kind == .tool && step.start.digest != nil {
            detail.notes.append("The node or worker that took this step did not record its input.")
        }
        detail.input = redactor.redact(input ?? .null)
        detail.output = redactor.redact(Self.output(of: step, result, isReply: reply != nil))
        return detail
    }

    private var isOfWorker: Bool { self.history.record.writer != nil }

    /// A worker's request to a model has the results of its tools and their summaries, also those of earlier runs.
    private var mayQuoteWorkersTools: Bool {
        guard self.isOfWorker else { return false }
        return self.history.record.session != nil
            || self.history.steps.values.contains { $0.start.kind == .tool || $0.start.isActorCall }
    }

    /// The name may have been a worker's before, whose results the session's exchanges and summaries still have.
    private func mayReadRequests() async throws -> Bool {
        guard self.audience == .callers else { return self.audience == .operators }
        guard !self.mayQuoteWorkersTools else { return false }
        let record = self.history.record
        guard let session = record.session, let seen = record.open?.gates.history ?? record.history, seen > 0 else {
            return true
        }
        let path = try SessionPath.path(ofSession: session, agent: record.agent, owner: record.owner)
        let conversation = try await Conversation(at: path, using: self.service.actors)
        var position = 0
        while true {
            let page = try await conversation.entries(in: position..<max(position, seen), bytesMax: 1 << 20)
            if page.entries.contains(where: { $0.exchange.isWorkers == true }) { return false }
            guard page.end > position else { return true }
            position = page.end
        }
    }

    /// A model's answer, a call that it has asked for, or a question.
    private func isInConversation(_ step: RunHistory.Step) -> Bool {
        let key = step.start.key
        let above = key.lastIndex(of: "/").flatMap { self.history.steps[String(key[..<$0])] }
        let isCall = [.tool, .agent, .actor].contains(step.start.kind) && above?.start.kind == .model
        return isCall || [.model, .question, .steer].contains(step.start.kind)
    }

    private static func output(of step: RunHistory.Step, _ result: JSONValue?, isReply: Bool) -> JSONValue {
        let text = step.end?.text
        if step.start.kind == .guardrail, result?.object == nil {
            let error = step.end?.error
            guard let error else { return result == true ? ["action": "pass", "reason": .null] : result ?? .null }
            guard error.has(.guardrailWarning) || error.has(.guardrailBlocked) else { return .null }
            return ["action": error.has(.guardrailWarning) ? "warn" : "block", "reason": .string(error.message)]
        }
        guard isReply || step.start.kind == .model && result == nil && text != nil else {
            return result ?? text.map { ChunkText.output($0, values: step.start.values == true) } ?? .null
        }
        let calls = (result?["calls"]?.array ?? []).map { call -> JSONValue in
            let text = call["arguments"]?.text ?? ""
            let arguments = text.allSatisfy(\.isWhitespace) ? [:] : try? JSON.decode(JSONValue.self, from: text.utf8)
            return ["id": call["id"] ?? .null, "name": call["name"] ?? .null, "arguments": arguments ?? .string(text)]
        }
        let thoughts = (result?["reasoning"]?["parts"]?.array ?? []).filter { $0["place"] == nil }.flatMap { part in
            (part["summary"]?.array ?? [part]).compactMap { piece in
                ["thinking", "reasoning_content", "reasoning", "text", "summary"].compactMap { piece[$0]?.string }.first
            }
        }
        return [
            "text": (result?["text"]?.string ?? text).map(JSONValue.string) ?? .null, "tool_calls": .array(calls),
            "reasoning": thoughts.isEmpty ? .null : .string(thoughts.joined(separator: "\n\n")),
        ]
    }

    private func tries(of step: RunHistory.Step, _ record: StepRecord?) -> [StepDetail.Try] {
        let executions = self.executions[step.start.of ?? step.start.key] ?? [step]
        return executions.flatMap { one -> [StepDetail.Try] in
            let isCurrent = one.index == self.history.steps[one.start.key]?.index
            // A copy that has given way to this step is not a try of it.
            guard isCurrent || one.start.copy == nil else { return [] }
            if let requests = (one.index == step.index ? record : one.end?.decodedRecord)?.tries {
                return requests.map {
                    StepDetail.Try(
                        model: $0.model, provider: $0.provider, step: one.start.key, started: wallTime($0.started),
                        ended: $0.ended.map(wallTime), error: $0.error)
                }
            }
            let view = self.history.view(of: one)
            let lost = AgentError("interrupted", "the attempt on \(one.node) ended before the step did")
            return [
                StepDetail.Try(
                    model: one.end?.model, step: one.start.key, started: view.started,
                    ended: isCurrent ? view.ended : nil, error: isCurrent ? view.error : lost)
            ]
        }
    }

    private func request(_ body: JSONValue) async throws -> (value: JSONValue, isWhole: Bool) {
        var wanted: [String: Int?] = [:]
        var request = self.pool.restore(body) { id, size in
            wanted.updateValue(size, forKey: id)
            return RequestPool.gap
        }
        let found = wanted.isEmpty ? [:] : try await self.texts(wanted)
        if !found.isEmpty { request = self.pool.restore(body) { id, _ in found[id] ?? RequestPool.gap } }
        return (self.history.record.redactor.redact(request), found.count == wanted.count)
    }

    /// Finds the texts of the session and the files that have these ids. A file has a size.
    private func texts(_ wanted: [String: Int?]) async throws -> [String: String] {
        var found: [String: String] = [:]
        func offer(_ bytes: [UInt8]) {
            guard case let id = RequestPool.id(of: bytes), wanted[id] != nil else { return }
            found[id] = String(decoding: bytes, as: UTF8.self)
        }
        var files = (self.history.record.attachments?.files ?? []) + self.history.files.map(\.file)
        for conversation in self.conversations where conversation.from < conversation.to {
            let messages = try await self.service.actors.conversation(
                at: ActorPath(conversation.path), conversation.from..<conversation.to)
            for text in messages.flatMap(\.sharedTexts) { offer(Array(text.utf8)) }
            files += messages.flatMap { $0.files ?? [] }
        }
        for file in Set(files) where wanted.contains(where: { $0.value == file.size && found[$0.key] == nil }) {
            guard let bytes = try await self.service.actors.bytes(of: file) else { continue }
            offer(bytes)
            offer(Array(Base64.encode(bytes).utf8))
        }
        return found
    }
}
