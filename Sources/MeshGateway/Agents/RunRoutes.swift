internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
public import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshServices
internal import NIOCore

/// Runs: list, read, follow, answer, cancel and delete.
public struct RunRoutes: RouteGroup {
    let engine: Engine

    public init(_ engine: Engine) { self.engine = engine }

    public func register(in routes: inout Routes) {
        routes.add(
            .get, "/v1/runs", label: "runs", teams: .scoped, access: .answer,
            query: RunQuery.filters + ["open", "after", "limit", "steps", "brief"], on: self.engine
        ) {
            try await self.list($0)
        }
        routes.add(
            .get, "/v1/runs/{id}", label: "runs", teams: .scoped, access: .answer, query: ["follow", "steps", "page"],
            on: self.engine
        ) {
            let isExact = $0.headers[.exact] == "true"
            let view = try await $0.agents(self.engine).questions
                .view(ofRun: $0["id"], follows: $0.flag("follow"), isExact: isExact, page: Self.page(of: $0))
                .noting(pauseOf: self.engine)
            return .json(view.abridged(to: try Self.stepLimit(of: $0)))
        }
        routes.add(.get, "/v1/runs/{id}/descendants", label: "runs", teams: .scoped, access: .read, on: self.engine) {
            .json(["open": try await $0.agents(self.engine).search.openDescendants(of: $0["id"])])
        }
        routes.add(
            .delete, "/v1/runs/{id}", label: "runs", teams: .scoped, access: .invoke, query: ["follow"],
            options: .uninterrupted,
            on: self.engine
        ) {
            let service = $0.agents(self.engine)
            let id = try await $0.runID(self.engine)
            try await $0.flag("follow") ? service.continuations.delete(id) : service.delete(id)
            return Response(status: .noContent)
        }
        routes.add(
            .get, "/v1/runs/{id}/files/{index}", label: "files", teams: .scoped, access: .read, query: ["follow"],
            on: self.engine
        ) {
            let bytes = try await $0.agents(self.engine).files.file(
                at: Int($0["index"]) ?? -1, ofRun: self.followedRun($0))
            return Response(
                status: .ok, headers: [.contentType: "application/octet-stream"],
                body: ResponseBody(byteBuffer: ByteBuffer(bytes: bytes)))
        }
        routes.add(
            .get, "/v1/runs/{id}/steps", label: "steps", teams: .scoped, access: .read, query: ["after", "follow"],
            on: self.engine
        ) {
            let cursor = $0.query["after"].map(String.init)
            return .json(
                try await $0.agents(self.engine).guardedSteps.steps(ofRun: self.followedRun($0), after: cursor))
        }
        routes.add(
            .get, "/v1/runs/{id}/steps/**", label: "steps", teams: .scoped, access: .read, query: ["follow"],
            on: self.engine
        ) {
            .json(try await $0.agents(self.engine).guardedSteps.step($0.name(), ofRun: self.followedRun($0)))
        }
        routes.add(
            .get, "/v1/runs/{id}/events", label: "run_events", teams: .scoped, access: .read, query: ["follow"],
            on: self.engine
        ) {
            let service = $0.agents(self.engine)
            let id = try await $0.runID(self.engine)
            let cursor = $0.lastEventID
            let events =
                try await $0.flag("follow")
                ? service.continuations.events(of: id, after: cursor) : service.events(of: id, after: cursor)
            return .eventStream { try await $0.send(events) }
        }
        routes.add(
            .post, "/v1/runs/{id}/cancel", label: "cancel", teams: .scoped, access: .invoke,
            options: [.body, .uninterrupted],
            on: self.engine
        ) {
            .json(try await $0.agents(self.engine).cancel($0.runID(self.engine)).view.noting(pauseOf: self.engine))
        }
        routes.add(
            .post, "/v1/runs/{id}/resume", label: "resume", teams: .scoped, access: .answer,
            options: [.body, .uninterrupted],
            on: self.engine
        ) {
            try await self.resume($0)
        }
        self.registerOperating(in: &routes)
    }

    func followedRun(_ request: RoutedRequest) async throws -> String {
        let id = try await request.runID(self.engine)
        let service = request.agents(self.engine)
        guard try request.flag("follow"), try await service.record(of: id) != nil else { return id }
        return try await service.continuations.currentID(of: id)
    }

    private func resume(_ request: RoutedRequest) async throws -> Response {
        let example = #"send JSON such as {"input": true, "by": "ann", "comment": "checked"}"#
        guard let body = (try? JSON.decode(JSONValue.self, from: request.body))?.object, let input = body["input"]
        else {
            throw MeshError(.invalidArgument, "the body is not a JSON object with 'input'", hint: example)
        }
        let texts = ["question", "by", "comment"]
        for (field, value) in body.sorted(by: { $0.key < $1.key }) where field != "input" {
            guard texts.contains(field) else {
                throw MeshError(.invalidArgument, "the body has an unknown field '\(field.prefix(64))'", hint: example)
            }
            guard value == .null || value.string != nil else {
                throw MeshError(.invalidArgument, "'\(field)' must be a string")
            }
        }
        let browser = request.caller.browser
        guard browser == nil || body["by"]?.string == nil else {
            throw AccessError(.forbidden, "a browser's token answers as its user", hint: "leave out 'by'")
        }
        let answer = Answer(
            input, by: browser.map { $0.user ?? "the end user" } ?? body["by"]?.string ?? request.caller.name,
            comment: body["comment"]?.string)
        return .json(
            try await request.agents(self.engine).questions.answer(
                request["id"], with: answer, to: body["question"]?.string))
    }

    private func list(_ request: RoutedRequest) async throws -> Response {
        let query = RunQuery(listing: request)
        let filter = try query.filter()
        let limit = try pageLimit(query["limit"], default: 50, max: 500)
        let steps = try Self.stepLimit(of: request)
        let isBrief = try query.flag("brief") == true
        guard steps == nil || !isBrief else {
            throw MeshError(.invalidArgument, "a brief list has no steps", hint: "leave out 'steps' or 'brief'")
        }
        var list = try await request.agents(self.engine).questions.listing(
            filter, answeringAs: [request.credential.caller] + request.credential.added, after: query["after"],
            limit: limit, isBrief: isBrief)
        list.runs = list.runs.map { isBrief ? $0.brief : $0.abridged(to: steps) }
        if isBrief, list.next == nil {
            let retention = self.engine.shortestRetention(of: filter.agent, for: request.caller)
            list.retentionSeconds = Int(retention.components.seconds)
        }
        return .json(list)
    }

    private static func page(of request: RoutedRequest) throws(MeshError) -> (RunRecord) throws -> JournalPage? {
        guard let text = request.query["page"] else { return { _ in nil } }
        guard text == "last" || Int(text) ?? 0 > 0 else {
            throw MeshError(.invalidArgument, "page is a whole number from 1, or last")
        }
        return { try JournalPage(Int(text), of: $0) }
    }

    private static func stepLimit(of request: RoutedRequest) throws(MeshError) -> Int? {
        guard let text = request.query["steps"] else { return nil }
        if let limit = Int(text), limit >= 0 { return limit }
        throw MeshError(.invalidArgument, "steps is a whole number from 0")
    }
}
