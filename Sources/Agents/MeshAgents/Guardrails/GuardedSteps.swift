internal import MeshAPI
internal import MeshDocuments
package import MeshEngine
internal import MeshJournal
internal import MeshRuns
package import MeshServices

/// Shows steps as far as their agent's guardrails allow.
package struct GuardedSteps: CallerService {
    package let service: AgentService

    /// One step of a run with its input and output.
    package func step(_ key: String, ofRun id: String) async throws -> StepDetail {
        let (step, reader) = try await StepReader.step(key, ofRun: id, for: self.service)
        return StepGuard(reader).guarded(step)
    }

    /// A page of a run's steps, without their requests to models.
    package func steps(ofRun id: String, after cursor: String?) async throws -> StepList {
        let (list, reader) = try await StepReader.steps(ofRun: id, after: cursor, for: self.service)
        return StepList(steps: list.steps.map(StepGuard(reader).guarded), next: list.next)
    }
}

/// Applies a run's guardrails to what its steps show. The journal has a model's text as it was before the output rules.
private struct StepGuard {
    private static let fileLabels: Set = ["url", "data", "images", "file_data", "image_url"]

    /// Nil if the rules cannot be read, and then nothing is shown.
    private var detectors: [Detector]? = []
    private var rules: [Guardrail] = []
    private var limit = LengthLimit()
    /// A rule judges the answer as a whole, and has not let it pass.
    private var holdsAnswers = false
    private let audience: StepAudience

    init(_ reader: StepReader) {
        self.audience = reader.audience
        do {
            for var section in reader.guardrails.compactMap(\.object) {
                let asWritten = try? Document(.object(section)).decode(Guardrails.self)
                // Stored rules without `apiVersion` may have been applied with Astromesh's tolerance.
                section["apiVersion"] = "astromesh/v1"
                let guardrails = try asWritten ?? Document(.object(section)).decode(Guardrails.self)
                self.rules += guardrails.inputRules + guardrails.outputRules
                for (index, rule) in guardrails.outputRules.enumerated() where rule.action != .warn {
                    let answer = reader.history.outcome(of: "guardrail/output/\(index)" + StepKey.classifierSuffix)
                        .result
                    self.detectors? += try rule.detectors(with: answer.flatMap(Guardrails.found) ?? [])
                    if rule.action == .redact { self.limit = self.limit.merged(with: rule.length) }
                    let blocks = rule.action == .block && (rule.readsText || !rule.length.isUnlimited)
                    if blocks || rule.classifier != nil || rule.allowed != nil {
                        self.holdsAnswers = reader.history.status != .completed
                    }
                }
            }
        } catch {
            self.detectors = nil
        }
    }

    func guarded(_ original: StepDetail) -> StepDetail {
        guard !self.rules.isEmpty || self.detectors == nil else { return original }
        var step = original
        do { try self.redact(&step) } catch {
            step.input = .null
            step.output = .null
            step.request = nil
            step.isRedacted = true
            step.notes.append("The values are not shown, because the agent's guardrails cannot be applied to them.")
            return step
        }
        step.isRedacted =
            step.input != original.input || step.output != original.output || step.request != original.request
        if step.isRedacted { step.notes.append("The agent's guardrails have removed parts of this step.") }
        return step
    }

    private func redact(_ detail: inout StepDetail) throws {
        guard var detectors = self.detectors else { throw AgentError(.guardrailFailed, "the rules cannot be read") }
        let step = detail.step
        // A request may quote a draft of the answer.
        if step.kind == "model", self.holdsAnswers, self.audience != .operators { detail.input = .null }
        if step.kind == "agent", step.key.hasPrefix("guardrail/") || step.key.hasSuffix(StepKey.classifierSuffix) {
            // A classifier gets the text before any rule, and answers with the names that are to be removed.
            let found = Guardrails.found(in: detail.output)
            for rule in self.rules where rule.action != .warn {
                detectors += try rule.detectors(with: rule.classifier == step.name ? found ?? [] : [])
            }
            let readsHeldAnswer = self.holdsAnswers && step.key.hasPrefix("guardrail/output/")
            if found == nil || readsHeldAnswer { detail.input = .null }
            // A content filter's classifier may quote what it objects to, and no detector removes that.
            let mayQuote = self.rules.contains { $0.type == "content_filter" && $0.classifier == step.name }
            if readsHeldAnswer, mayQuote { detail.output = .null }
        } else if step.kind == "model", var output = detail.output.object {
            var limit = self.limit
            if let text = output["text"]?.string, !limit.isUnlimited {
                output["text"] = .string(limit.take(try Guardrails.redact(text, detectors), isLast: true))
            }
            if self.holdsAnswers { (output["text"], output["reasoning"]) = (.null, .null) }
            detail.output = .object(output)
        } else if step.kind == "agent", self.holdsAnswers {
            detail.output = .null
        }
        guard !detectors.isEmpty, step.kind != "guardrail" else { return }
        detail.input = try Self.redact(detail.input, detectors)
        detail.output = try Self.redact(detail.output, detectors)
        detail.request = try detail.request.map { try Self.redact($0, detectors) }
        // A server's error may quote the request.
        for index in detail.tries.indices {
            guard let message = detail.tries[index].error?.message else { continue }
            detail.tries[index].error?.message = try Guardrails.redact(message, detectors)
        }
        if let message = step.error?.message { detail.step.error?.message = try Guardrails.redact(message, detectors) }
    }

    private static func redact(_ value: JSONValue, _ detectors: [Detector]) throws -> JSONValue {
        try value.mapTexts { found in
            guard !self.isFile(found) else { return found.text }
            var text = found.text
            // Arguments and results are often JSON in a string, whose escapes would hide a match.
            if text.utf8.first.map("{[".utf8.contains) == true,
                let inner = try? JSON.decode(JSONValue.self, from: text.utf8),
                inner.depth <= AgentLimits.valueDepthMax
            {
                let redacted = try inner.mapTexts { try Guardrails.redact($0.text, detectors, label: $0.label) }
                if redacted != inner { text = redacted.json }
            }
            return try Guardrails.redact(text, detectors, label: found.label)
        }
    }

    /// Base64 has runs of digits that mean nothing.
    private static func isFile(_ found: LabeledText) -> Bool {
        guard self.fileLabels.contains(found.label), found.text.utf8.count >= 256 else { return false }
        let bytes = found.text.utf8
        let data = found.text.hasPrefix("data:") ? bytes.drop { $0 != UInt8(ascii: ",") }.dropFirst() : bytes[...]
        return !data.isEmpty
            && data.allSatisfy { 0x2F...0x39 ~= $0 || 0x61...0x7A ~= $0 | 0x20 || $0 == 0x2B || $0 == 0x3D }
    }
}
