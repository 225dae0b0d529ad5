internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

// The steps of a run as the calls that a case records.
extension RunHistory {
    private static let builtinKinds: Set<StepKind> = [.now, .random, .uuid, .sleep]
    /// The steps of a worker that need no entry. All others may change something outside.
    private static let harmlessKinds: Set<StepKind> = [
        .model, .body, .timeout, .race, .sequence, .zip, .recover, .undo, .graph, .patch,
    ]

    /// The call that a step makes, without its outcome. Nil for a step that always executes.
    func call(of start: StepStart, prompt: String? = nil, below path: [String]) -> RecordedCall? {
        var call = RecordedCall(kind: .tool, name: start.name ?? start.kind.rawValue)
        call.step = (path + [start.key]).joined(separator: " > ")
        switch start.kind {
        case let kind where Self.builtinKinds.contains(kind):
            call.kind = .builtin
            call.name = kind.rawValue
        case .question where start.node == nil:
            call.kind = .question
            call.name = prompt ?? self.question(at: start.key)?.prompt ?? ""
        case .signal where start.node == nil: call.kind = .signal
        case let kind:
            // A refused call and a client's tool have no digest.
            let isDaemonsTool = [.tool, .agent, .actor].contains(kind) && start.digest != nil && !start.isClassifier
            let isHarmless = Self.harmlessKinds.contains(start.purposeKind ?? kind)
            guard start.node == nil ? isDaemonsTool : !isHarmless else { return nil }
            let stated = start.purpose?.arguments
            let request = self.request(of: start).map { JSONValue(encoding: $0) }
            let asked = stated == nil ? request ?? self.frameworkRequest(for: start) : nil
            call.alias = start.purpose?.name ?? asked?["name"]?.string
            call.digest = start.digest
            // Neither the name nor the digest of such a step is the tool's.
            if start.purposeKind == .tool { (call.name, call.digest) = (call.alias ?? call.name, nil) }
            let text = stated ?? asked?["arguments"]?.string
            let arguments = text.flatMap { try? JSON.decode(JSONValue.self, from: $0.utf8) }
            call.arguments = start.arguments ?? (kind == .agent ? nil : arguments ?? start.message?.value["args"])
        }
        return call
    }

    /// With the outcome of its step.
    func completing(_ call: RecordedCall, from step: Step) -> RecordedCall {
        var call = call
        var end = step.end
        // A remote agent answers in the last of its steps.
        let isRemote = step.start.kind == .tool && step.start.node == nil && end?.result?.value["state"] != nil
        if isRemote {
            end = self.orderedSteps.last { $0.start.kind == .remoteAgent && $0.start.isInside(step.start) }?.end ?? end
        }
        call.changes = end?.changes?.value
        let value = end?.result?.value ?? .null
        if var error = end == nil ? .canceled : end?.error {
            error.details = error.details?.object.map { details in
                .object(details.filter { !["traceback", "node", "worker"].contains($0.key) })
            }
            call.error = error
        } else if isRemote, value["state"] != "completed" {
            call.error = AgentError(.toolFailed, value["text"]?.text ?? "")
        } else if step.start.node == nil {
            call.result = isRemote ? value["text"] : call.kind == .question ? value["input"] : value
        } else if let plain = value.string.flatMap({ try? JSON.decode(JSONValue.self, from: $0.utf8) }),
            plain.depth < AgentLimits.valueDepthMax / 2
        {
            // The Python SDK records JSON as text.
            call.result = plain
        } else if step.start.isChatTool, let text = value["typed"]?.parsed, text.string != nil {
            call.result = text
        } else {
            call.encoded = value
        }
        return call
    }
}

extension StepStart {
    /// A guardrail's classifier, which judges each text anew.
    var isClassifier: Bool { self.kind == .agent && self.key.hasSuffix(StepKey.classifierSuffix) }

    /// A tool of a worker's `chat`.
    var isChatTool: Bool {
        self.kind == .tool && self.key.split(separator: "/").last?.hasPrefix("\(self.name ?? "")#") == true
    }

    func isInside(_ other: StepStart) -> Bool { self.key.hasPrefix(other.key + "/") }
}
