internal import HTTPTypes
internal import HummingbirdCore
public import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshDocuments
public import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshRuns
internal import MeshServices

/// Evaluation: read cases from a file, make them of stored runs, and start the run that evaluates one.
public struct EvaluationRoutes: RouteGroup {
    private static let runsMax = 100
    private static let example = #"{"case": {"input": "Hello", "expect": {"contains": "Hi"}}}"#

    private let engine: Engine
    private let control: any NodeControl
    private let audit: AuditLog
    private let decode: DefinitionDecoder

    public init(_ engine: Engine, _ control: any NodeControl, audit: AuditLog, decode: @escaping DefinitionDecoder) {
        self.engine = engine
        self.control = control
        self.audit = audit
        self.decode = decode
    }

    public func register(in routes: inout Routes) {
        routes.add(
            .post, "/v1/agents/{name}/evaluate", label: "evaluate", teams: .scoped, access: .invoke,
            options: [.largeBody, .uninterrupted], on: self.engine
        ) {
            try await self.evaluate($0)
        }
        routes.add(
            .get, "/v1/cases", label: "cases", teams: .scoped, access: .read,
            query: RunQuery.filters + ["run", "after", "limit"],
            on: self.engine
        ) {
            try await self.save($0)
        }
        routes.add(
            .post, "/v1/cases", label: "cases", teams: .scoped, access: .read, query: ["name", "encoding"],
            options: .largeBody
        ) {
            try Self.read($0)
        }
    }

    private static func read(_ request: RoutedRequest) throws -> Response {
        let encoding = try request.value("encoding").map(TextEncoding.init(named:))
        do {
            let file = try CaseFile(request.body, name: String(request.query["name"] ?? ""), encoding: encoding)
            return .json(["cases": file.cases.map(\.json)])
        } catch {
            let texts = error.all.map { $0.text(withOption: "the parameter encoding") }
            throw MeshError(.invalidArgument, texts.joined(separator: "\n"))
        }
    }

    private func save(_ request: RoutedRequest) async throws -> Response {
        let service = request.agents(self.engine)
        let query = RunQuery(listing: request)
        let ids = request.repeated["run"] ?? []
        let filter = try query.filter()
        guard ids.isEmpty != (filter == RunFilter()), ids.count <= Self.runsMax else {
            throw MeshError(
                .invalidArgument, "name 1 to \(Self.runsMax) runs with 'run', or else give a filter of the list of runs"
            )
        }
        let limit = try pageLimit(query["limit"], default: 50, max: Self.runsMax)
        guard ids.isEmpty else { return .json(try await service.evaluations.cases(ofRuns: ids)) }
        return .json(try await service.evaluations.cases(matching: filter, after: query["after"], limit: limit))
    }

    private func evaluate(_ request: RoutedRequest) async throws -> Response {
        let known = [
            "case", "definition", "version", "labels", "judge", "live", "live_tools", "allow_changed_calls", "timeout",
            "dry_run",
        ]
        let body = try request.fields(known, example: Self.example).filter { $0.value != .null }
        func field<Value>(_ name: String, _ kind: String, _ read: (JSONValue) -> Value?) throws(MeshError) -> Value? {
            guard let json = body[name] else { return nil }
            guard let value = read(json) else { throw MeshError(.invalidArgument, "'\(name)' must be \(kind)") }
            return value
        }
        guard let test = body["case"] else {
            throw MeshError(.invalidArgument, "the body lacks 'case'", hint: "send JSON such as \(Self.example)")
        }
        var options = EvaluationOptions()
        (options.version, options.judge) = (
            try field("version", "a string", \.string), try field("judge", "a string", \.string)
        )
        options.isLive = try field("live", "true or false", \.bool) ?? false
        options.allowsChangedCalls = try field("allow_changed_calls", "true or false", \.bool) ?? false
        options.liveTools =
            try field("live_tools", "a list of up to 64 names") { json in
                json.array.flatMap {
                    $0.count <= 64 && $0.allSatisfy { 1...128 ~= $0.string?.count ?? 0 } ? $0.map(\.text) : nil
                }
            } ?? []
        options.timeout =
            try field("timeout", "a duration from 1s to 24h") { json in
                (try? Duration(parsing: json.text)).flatMap { EvaluationOptions.timeouts.contains($0) ? $0 : nil }
            } ?? options.timeout
        var start = RunStart(agent: request["name"], input: .null, idempotencyKey: try request.idempotencyKey())
        start.labels = try RunCall.labels(body["labels"] ?? .null)
        do { start.files = try ChatFile.all(inCase: test) } catch {
            throw MeshError(.invalidArgument, error.message, hint: error.hint)
        }
        if let text = try field("definition", "a string", \.string) {
            guard request.caller.role == .admin else {
                throw AccessError(.forbidden, "a definition that is not applied needs the role admin")
            }
            start.draft = try await Drafts(self.control, self.decode, request).draft(from: text, named: start.agent)
        }
        let service = request.agents(self.engine)
        start = try service.evaluations.evaluation(of: test, as: start, options)
        guard try field("dry_run", "true or false", \.bool) != true else { return Response(status: .noContent) }
        if let draft = start.draft {
            var entry = AuditEntry(
                .draftRun, AgentCatalog.key(of: start.agent), details: ["draft": .string(draft.fingerprint)])
            entry.namespace = request.caller.namespace ?? service.permissions.namespace(of: start.agent)
            try await self.audit.recording([entry]) {}
        }
        let id = try await service.start(start)
        return .json(try await service.run(id).view, status: .accepted, headers: [.location: "/v1/runs/\(id)"])
    }
}
