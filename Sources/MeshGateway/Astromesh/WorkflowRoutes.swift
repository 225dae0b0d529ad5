internal import HTTPTypes
internal import HummingbirdCore
public import MeshAPI
internal import MeshAgents
internal import MeshCore
public import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

/// Astromesh's routes for workflows and chains. They serve flows too.
public struct WorkflowRoutes: RouteGroup {
    public typealias Apply = @Sendable (DefinitionFiles) async throws -> Void

    private static let approvalPagesMax = 20

    let engine: Engine
    let apply: Apply

    public init(_ engine: Engine, apply: @escaping Apply) {
        self.engine = engine
        self.apply = apply
    }

    public func register(in routes: inout Routes) {
        let label = "workflows"
        let engine = self.engine
        let writes = Route.Options([.body, .uninterrupted])
        routes.add(.get, "/v1/agents/{name}/chain", label: label, teams: .scoped, access: .read, on: engine) {
            .json(try Workflows(service: $0.agents(engine)).chain(of: $0["name"]))
        }
        // Astromesh's path ends in a slash, and the router writes an empty segment as `%`.
        for path in ["/v1/workflows", "/v1/workflows/%"] {
            routes.add(.get, path, label: label, teams: .scoped, access: .read, on: engine) { request in
                let service = request.agents(engine)
                let kinds = [FlowSpec.kind, FlowSpec.workflowKind]
                return .json(["workflows": service.agents().filter { kinds.contains($0.kind) }.map(\.name)])
            }
        }
        routes.add(
            .get, "/v1/workflows/approvals", label: label, teams: .scoped, access: .read, query: ["approver"],
            on: engine
        ) {
            try await self.approvals(for: $0.query["approver"].map(String.init), $0.agents(engine))
        }
        routes.add(.post, "/v1/workflows/register", label: label, options: writes, on: engine) {
            try await self.register(Self.body(of: $0))
        }
        routes.add(.get, "/v1/workflows/runs/{id}", label: label, teams: .scoped, access: .read, on: engine) {
            .json(Self.view(try await $0.agents(engine).run($0["id"])))
        }
        for verb in ["resume", "approve", "reject"] {
            routes.add(
                .post, "/v1/workflows/runs/{id}/\(verb)", label: label, teams: .scoped, access: .invoke, options: .body,
                on: engine
            ) {
                try await self.answer($0["id"], verb: verb, body: Self.body(of: $0), $0.agents(engine))
            }
        }
        routes.add(.get, "/v1/workflows/{name}", label: label, teams: .scoped, access: .read, on: engine) {
            .json(try Workflows(service: $0.agents(engine)).workflow($0["name"]))
        }
        routes.add(
            .post, "/v1/workflows/{name}/run", label: label, teams: .scoped, access: .invoke, options: .body, on: engine
        ) {
            let service = $0.agents(engine)
            _ = try Workflows(service: service).workflow($0["name"])
            let body = try Self.body(of: $0)
            let trigger = body["trigger"]?.object ?? [:]
            let input: JSONValue = trigger.isEmpty ? ["query": body["query"] ?? ""] : .object(trigger)
            var start = RunStart(agent: $0["name"], input: input, session: try $0.session(in: body))
            start.user = service.user(body["user"].flatMap { $0 == .null ? nil : $0.text })
            return .json(Self.view(try await service.call(start)))
        }
    }

    private static func body(of request: RoutedRequest) throws -> JSONValue {
        let body: JSONValue? =
            request.body.isEmpty ? .object([:]) : try? JSON.decode(JSONValue.self, from: request.body)
        guard let body, body.object != nil, body.depth <= AgentLimits.valueDepthMax else {
            throw MeshError(.invalidArgument, "the body is not a JSON object")
        }
        return body
    }

    private func register(_ body: JSONValue) async throws -> Response {
        guard let workflow = body["workflow"], workflow["kind"]?.string == FlowSpec.workflowKind else {
            throw HTTPFailure(
                .unprocessableContent, "invalid_argument", "'workflow' must be a document of kind Workflow")
        }
        let agents = body["agents"]?.array ?? []
        let pipelines = body["rag_pipelines"]?.array ?? []
        func name(_ document: JSONValue) -> JSONValue { document["metadata"]?["name"] ?? .null }
        let files = (pipelines + agents + [workflow]).map { document in
            let members = (document.object ?? [:]).merging(["apiVersion": "astromesh/v1"]) { own, _ in own }
            return DefinitionFiles.File(name: name(document).text, text: JSONValue.object(members).json)
        }
        do { try await self.apply(DefinitionFiles(files)) } catch let error as MeshError
            where error.code == .invalidArgument
        {
            throw HTTPFailure(.unprocessableContent, error.code.rawValue, error.message, hint: error.hint)
        }
        let answer: JSONValue = [
            "workflow_name": name(workflow), "agents": .array(agents.map(name)),
            "rag_pipelines": .array(pipelines.map(name)),
        ]
        return .json(answer)
    }

    private func answer(_ id: String, verb: String, body: JSONValue, _ service: AgentService) async throws -> Response {
        let isDecision = verb != "resume"
        guard !isDecision || body["approver"]?.string != nil else {
            throw HTTPFailure(.unprocessableContent, "invalid_argument", "the body lacks 'approver'")
        }
        let run = try await service.run(id).view
        guard let question = run.questions.first(where: { $0.isApproval == isDecision }) else {
            throw MeshError(.conflict, "run \(id) does not wait for \(isDecision ? "an approval" : "a payload")")
        }
        let input: JSONValue = isDecision ? .bool(verb == "approve") : body["payload"] ?? [:]
        let answer = Answer(input, by: body["approver"]?.string, comment: body["comment"]?.string)
        _ = try await service.questions.resume(id, with: answer, to: question.id)
        return .json(Self.view(try await service.endOrQuestion(of: id)))
    }

    private func approvals(for approver: String?, _ service: AgentService) async throws -> Response {
        var approvals = [JSONValue]()
        var cursor = String?.none
        for _ in 0..<Self.approvalPagesMax {
            let page = try await service.search.runs(RunFilter(status: .inputRequired), after: cursor, limit: 500)
            for run in page.runs where run.parent == nil {
                for question in run.questions where question.isApproval {
                    let named = question.schema["x-approver"] ?? .null
                    guard approver == nil || named.string == approver else { continue }
                    let deadline: JSONValue = question.deadline.map(JSONValue.string) ?? .null
                    let step: JSONValue = question.schema["title"] ?? .string(question.step)
                    approvals.append([
                        "run_id": .string(run.id), "workflow_name": .string(run.agent), "step_name": step,
                        "approver": named,
                        "prompt": .string(question.prompt), "created_at": .string(run.created), "expires_at": deadline,
                    ])
                }
            }
            cursor = page.next
            if cursor == nil { break }
        }
        return .json(["approvals": approvals])
    }

    /// The fields of Astromesh's answers to `run`, `resume` and `GET runs/{id}` together.
    private static func view(_ history: RunHistory) -> JSONValue {
        let run = history.view
        let summary = history.workflowSummary
        let status =
            switch run.status {
            case .pending, .running: "running"
            case .inputRequired: "suspended"
            case .completed: "completed"
            case .failed, .canceled:
                summary?["status"]?.string ?? (run.error?.has(.timeout) == true ? "timed_out" : "failed")
            }
        let steps: JSONValue = summary?["steps"] ?? [:]
        let error: JSONValue = run.error.map { JSONValue.string($0.message) } ?? .null
        let duration: JSONValue = history.milliseconds.map(JSONValue.integer) ?? .null
        return [
            "run_id": .string(run.id), "workflow_name": .string(run.agent), "status": .string(status),
            "output": run.output ?? .null, "steps": steps, "context": ["trigger": run.input, "steps": steps],
            "error": error, "trace": .null, "duration_ms": duration,
        ]
    }
}

extension Question {
    fileprivate var isApproval: Bool { self.schema["type"] == "boolean" }
}

extension RunHistory {
    /// The member `chain` of Astromesh's answer to a run of an agent.
    var astromeshChain: JSONValue {
        guard let summary = self.workflowSummary, let mode = summary["mode"] else { return .null }
        let run = self.view
        let steps = (summary["steps"]?.object ?? [:]).filter { $0.key != run.agent && !$0.key.hasPrefix("_") }
        let links = steps.sorted { $0.key < $1.key }.map { agent, step -> JSONValue in
            var link = step["output"]?.object ?? [:]
            (link["agent"], link["status"], link["error"]) = (.string(agent), step["status"], step["error"])
            return .object(link)
        }
        let isPartial = summary["status"] == "completed" && steps.values.contains { $0["status"] == "error" }
        let status: JSONValue = isPartial ? "partial" : summary["status"] ?? .null
        return ["run_id": .string(run.id), "status": status, "mode": mode, "links": .array(links)]
    }
}
