package import MeshAPI
internal import MeshCore
internal import MeshEngine
package import MeshJournal
package import MeshRuns
internal import MeshServices

/// Stored runs as cases.
package struct SavedCases: Codable, Sendable {
    package struct Skipped: Codable, Sendable {
        package var run: String
        package var reason: String
    }

    package var cases: [JSONValue] = []
    package var skipped: [Skipped] = []
    /// The value of `after` for further runs that match.
    @Nullable package var next: String?

    package init() {}
}

extension Evaluations {
    /// The most exchanges in a case's `history`.
    private static let exchangesMax = 20
    /// An answer takes no further case beyond this size.
    private static let answerBytesMax = 16 << 20

    package func cases(ofRuns ids: [String]) async throws -> SavedCases {
        var saved = SavedCases()
        for id in ids {
            let run = try await self.service.run(self.service.search.runID(for: id))
            try await self.save(run.evaluatedRun ?? run.view.id, in: &saved)
        }
        return saved
    }

    /// The runs of evaluations and drafts are left out, unless the filter names a label.
    package func cases(matching filter: RunFilter, after cursor: String?, limit: Int) async throws -> SavedCases {
        let list = try await self.service.search.runs(filter, after: cursor, limit: limit)
        var saved = SavedCases()
        for view in list.runs {
            guard let run = try? await self.service.run(view.id), run.evaluatedRun == nil,
                !run.isTrial || filter.labels != nil
            else { continue }
            try await self.save(view.id, in: &saved)
        }
        saved.next = list.next
        return saved
    }

    private func save(_ id: String, in saved: inout SavedCases) async throws {
        guard JSON.encode(saved.cases).count < Self.answerBytesMax else {
            return saved.skipped.append(.init(run: id, reason: "the other cases fill the answer; save it alone"))
        }
        do { saved.cases.append(try await self.case(of: self.service.run(id))) } catch let error as MeshError
            where [.conflict, .tooLarge, .notFound].contains(error.code)
        {
            saved.skipped.append(SavedCases.Skipped(run: id, reason: error.message))
        }
    }

    private func `case`(of run: RunHistory) async throws -> JSONValue {
        let view = run.view
        guard view.status.isFinal else { throw MeshError(.conflict, "it has not ended") }
        guard view.withheld != true else { throw MeshError(.conflict, "a guardrail withholds its values") }
        let calls = try await self.calls(of: run)
        var fields: JSONObject = ["input": view.input]
        if !run.variables.isEmpty { fields["context"] = run.record.redactor.redact(.object(run.variables)) }
        if case let history = try await self.history(before: run), !history.isEmpty {
            fields["history"] = .array(history)
        }
        let files = try await self.service.files.suppliedFiles(of: run).own.map { file -> JSONValue in
            [
                "name": .string(file.name), "media_type": .string(file.mediaType),
                "data": .string(Base64.encode(file.bytes ?? [])),
            ]
        }
        if !files.isEmpty { fields["files"] = .array(files) }
        // A run that has failed shows what must not happen again, so its case only has to complete.
        var expect = JSONObject()
        if view.status == .completed, view.continuedAs == nil {
            let output = view.output ?? .null
            let isWorded = view.usage.tokensOut > 0 || view.steps.contains { $0.kind == "model" }
            let isProse = isWorded && output.string.map { !$0.isEmpty } ?? Prose.occurs(in: output)
            expect[isProse ? "similar" : "equals"] = output
            if isProse, output.object != nil { expect["schema"] = Prose.schema(forRestOf: output, depth: 8) }
        }
        fields["expect"] = .object(expect)
        // A call that has lost a race must lose it again.
        let entries = calls.entries.filter { $0.hasEnded || view.status == .completed && $0.call.kind != .builtin }
        fields["recorded"] = .array(try await self.shown(entries).map(\.json))
        var source: JSONObject = ["agent": .string(view.agent), "run": .string(view.id)]
        source["user"] = view.user.map { .string(EndUser($0, owner: view.owner).key) }
        fields["source"] = .object(source)
        return .object(fields)
    }

    /// A case has no more than the steps show to this caller.
    private func shown(_ entries: [RunCalls.Entry]) async throws -> [RecordedCall] {
        var calls = [RecordedCall]()
        var steps = [String: [StepDetail]]()
        for entry in entries {
            if steps[entry.run] == nil { steps[entry.run] = try await self.allSteps(ofRun: entry.run) }
            guard let details = steps[entry.run], let step = details.first(where: { $0.step.key == entry.key }),
                step.isRecorded
            else { throw MeshError(.conflict, "its agent has turned the recording of steps off") }
            guard !step.isWithheld else { throw MeshError(.conflict, "this key may not read the results of its steps") }
            var call = entry.call
            let input = step.input == .null ? nil : step.input
            // A remote agent answers in the last of its steps.
            let last = details.last { $0.step.kind == "a2a" && $0.step.key.hasPrefix(entry.key + "/") } ?? step
            if call.kind == .tool, call.arguments == nil || step.isRedacted { call.arguments = input }
            if call.kind == .question, step.isRedacted { call.name = input?["prompt"]?.text ?? "" }
            if step.isRedacted || last.isRedacted {
                call.encoded = nil
                call.changes = nil
                let text = step.step.kind == "tool" ? last.output["text"] : nil
                let result = call.kind == .question ? last.output["input"] : text ?? last.output
                if call.error == nil { call.result = result } else { call.error?.message = text?.text ?? "" }
            }
            if let message = last.step.error?.message { call.error?.message = message }
            calls.append(call)
        }
        return calls
    }

    private func allSteps(ofRun id: String) async throws -> [StepDetail] {
        var page = try await self.service.guardedSteps.steps(ofRun: id, after: nil)
        var steps = page.steps
        while let cursor = page.next {
            page = try await self.service.guardedSteps.steps(ofRun: id, after: cursor)
            steps += page.steps
        }
        return steps
    }

    /// The inputs and outputs of the session's earlier runs.
    private func history(before run: RunHistory) async throws -> [JSONValue] {
        let view = run.view
        guard let session = view.session, run.variables["_request"]?["history"] != true else { return [] }
        var filter = RunFilter(agent: view.agent, session: session, status: .completed)
        filter.owner = view.owner
        filter.until = run.createdMilliseconds
        var messages: [JSONValue] = []
        for listed in try await self.service.search.runs(filter, after: nil, limit: Self.exchangesMax).runs.reversed() {
            // Sessions of different owners may have the same name.
            guard listed.owner == view.owner, let earlier = try? await self.service.run(listed.id).view else {
                continue
            }
            messages.append(["role": "user", "content": .string(earlier.input.text)])
            messages.append(["role": "assistant", "content": .string(earlier.output?.text ?? "")])
        }
        return messages
    }
}

/// Texts of several words in a structured output.
private enum Prose {
    /// From Thai onwards, scripts may have no spaces between words.
    static func occurs(in value: JSONValue) -> Bool {
        guard let text = value.string else {
            return (value.array ?? value.object?.values ?? []).contains(where: occurs)
        }
        return text.contains(where: \.isWhitespace) || text.unicodeScalars.count { $0.value >= 0x0E00 } > 4
    }

    /// Requires an object's members, and the exact values of those without prose.
    static func schema(forRestOf value: JSONValue, depth: Int) -> JSONValue {
        guard self.occurs(in: value) else { return ["const": value] }
        guard let members = value.object, depth > 0 else { return [:] }
        let parts = members.mapValues { self.schema(forRestOf: $0, depth: depth - 1) }
        return ["type": "object", "required": .array(members.keys.map { .string($0) }), "properties": .object(parts)]
    }
}
