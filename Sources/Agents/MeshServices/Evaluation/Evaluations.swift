package import MeshAPI
internal import MeshCore
internal import MeshDocuments
package import MeshEngine
package import MeshJournal
internal import MeshRuns
internal import MeshWorkers

/// How a case is evaluated.
package struct EvaluationOptions: Sendable {
    package static let timeouts = Duration.seconds(1)...Duration.seconds(86_400)

    /// The version of the agent's workers.
    package var version: String?
    /// Tools execute although the case has a recording: all, or those named.
    package var isLive = false
    package var liveTools: [String] = []
    package var allowsChangedCalls = false
    /// A model's name, as workers give it.
    package var judge: String?
    package var timeout = Duration.seconds(300)

    package init() {}
}

/// Prepares the runs that evaluate cases, and makes cases out of runs.
package struct Evaluations: CallerService {
    package let service: AgentService

    /// Checks a case, and returns the start of the run that evaluates it.
    ///
    /// - Parameter given: names the agent or its draft, the labels, the idempotency key and the case's files.
    package func evaluation(of json: JSONValue, as given: RunStart, _ options: EvaluationOptions) throws -> RunStart {
        var start = given
        let test: EvaluationCase
        do { test = try EvaluationCase(new: json) } catch {
            throw MeshError(.invalidArgument, error.message, hint: error.hint)
        }
        let replays = test.recorded != nil && !options.isLive
        // A recording decides what the agent's checks and approvals say.
        guard self.caller.role == .admin || !replays && options.version == nil else {
            throw AccessError(
                .forbidden, "recorded results and the choice of a version need the role admin",
                hint: "use an admin's key, or remove 'recorded' from the case")
        }
        // No other route lets an invoker choose what the node's provider keys pay for.
        if self.caller.role == .invoker, let judge = options.judge, judge.contains(":"),
            try self.service.settings.models?.served(judge) == nil
        {
            throw AccessError(
                .forbidden, "a judge of the form PROVIDER:MODEL needs the role admin or worker",
                hint: "name an agent or a served model")
        }
        start.labels[Trial.label] = "eval"
        if let user = json["source"]?["user"]?.string { start.labels[Erasures.copyLabel] = user }
        start.input = test.input
        start.variables = test.context
        let agent = try self.service.catalog.load(self.service.request(for: start, checksInput: false).definition)
        start.input = Self.fitting(test.input, to: agent.declaredSchema)
        guard !replays || !agent.contract.isAsyaActor else {
            throw MeshError(
                .invalidArgument, "\(start.agent) is an Asya actor, whose effects a recording cannot replace",
                hint: "evaluate it with --live, which repeats them")
        }
        guard
            !replays || options.liveTools.isEmpty || start.draft != nil
                || self.caller.sees(namespace: agent.contract.namespace)
        else {
            throw AccessError(
                .forbidden,
                "\(start.agent) is only shared with this namespace, so its tools cannot execute beside a recording",
                hint: "leave out the live tools, or evaluate it with --live")
        }
        // The contract is that of the current version.
        let subject = try self.subject(
            of: self.service.request(for: start, checksInput: options.version == nil), options)
        let definition = CaseRun(
            subject: subject, isLive: options.isLive, liveTools: options.liveTools,
            allowsChangedCalls: options.allowsChangedCalls, judge: options.judge, version: options.version)
        if test.expectations.needsJudge || options.judge != nil {
            do { _ = try definition.model(for: self.service) } catch let error as AgentError {
                throw MeshError(.invalidArgument, error.message, hint: error.hint)
            }
        }
        var stored = json.object ?? [:]
        (stored["input"], stored["files"]) = (start.input, nil)
        var request = RunRequest(
            agent: start.agent, input: .object(stored), variables: [:],
            definition: StoredAgent(
                kind: Agent.caseKind, spec: String(decoding: JSON.encode(definition), as: UTF8.self)),
            retention: self.service.settings.retention)
        request.owner = subject.owner
        request.tokensPerDay = subject.tokensPerDay
        request.tags = subject.tags
        request.tags?.evaluation = Evaluation()
        request.tags?.isGuarded = nil
        request.timeout = options.timeout.timerMilliseconds
        start.prepared = request
        return start
    }

    private func subject(of request: RunRequest, _ options: EvaluationOptions) throws -> RunRequest {
        var subject = request
        subject.input = RawJSON.null
        subject.variables = nil
        subject.inputDigest = nil
        guard let version = options.version else { return subject }
        if request.definition.release != nil, request.code?.version == version { return subject }
        subject.definition.release = nil
        let attached = self.engine.workers?.versions(of: request.agent) ?? []
        guard attached.contains(where: { $0.version == version }) else {
            let given = Set(attached.compactMap(\.version)).sorted().joined(separator: ", ")
            throw MeshError(
                .notFound, "no attached worker has \(request.agent) at the version '\(version.prefix(64))'",
                hint: given.isEmpty ? "give the agent a version, and start its worker" : "attached are: \(given)")
        }
        subject.code = WorkerVersion(version: version, source: nil)
        subject.waitsForVersion = true
        return subject
    }

    /// A spreadsheet cannot say whether `42` is a number or a text, so the agent's contract decides.
    private static func fitting(_ input: JSONValue, to schema: JSONSchema?) -> JSONValue {
        guard let schema, !schema.violations(in: input).isEmpty else { return input }
        var readings: [JSONValue?] = [input.parsed, .string(input.text)]
        readings.append(
            input.object.map { members in
                var typed = members
                for (key, value) in members where value.string != nil {
                    let property = schema.json["properties"]?[key].flatMap { try? JSONSchema($0) }
                    if property?.violations(in: value).isEmpty != true { typed[key] = value.parsed ?? value }
                }
                return .object(typed)
            })
        return readings.compactMap(\.self).first { schema.violations(in: $0).isEmpty } ?? input
    }
}

extension RunHistory {
    package var isEvaluation: Bool { self.record.tags?.evaluation != nil }

    package var isTrial: Bool { self.record.isTrial }

    package var createdMilliseconds: UInt64 { self.record.created }

    /// The agent's run, if this is the run of a case.
    package var evaluatedRun: String? {
        self.isEvaluation && self.record.tags?.evaluation?.run == nil ? self.orderedSteps.first?.start.child : nil
    }
}
