internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
public import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshServices
internal import MeshSupport

/// Starts batches, and streams their progress and results.
public struct BatchRoutes: RouteGroup {
    private static let lineBytesMax = 32 << 20
    private let engine: Engine

    public init(_ engine: Engine) { self.engine = engine }

    public func register(in routes: inout Routes) {
        routes.add(
            .post, "/v1/agents/{name}/batch", label: "batch", teams: .scoped, access: .invoke, options: .upload,
            on: self.engine
        ) { request in
            do { return try await self.start(request) } catch {
                // A client that is still sending would see a broken connection instead of the reason.
                var room = BatchRows.bytesMax
                while room > 0, let piece = try? await request.upload() { room -= piece.count }
                throw error
            }
        }
        routes.add(.get, "/v1/runs/{id}/rows", label: "batch", teams: .scoped, access: .read, on: self.engine) {
            let first = try await BatchReport(of: $0.runID(self.engine), in: $0.agents(self.engine))
            return .eventStream { stream in
                var report = first
                while report.history.end == nil {
                    if report.history.count > 0 { try await Task.sleep(for: .milliseconds(250)) }
                    try await report.update()
                    try await stream.send("progress", json: report.progress)
                }
                for index in 0..<report.progress.total { try await stream.send("row", json: report.row(index)) }
                try await stream.send("done", json: report.history.view)
            }
        }
    }

    /// The body is JSON Lines: the options, and then the rows.
    private func start(_ request: RoutedRequest) async throws -> Response {
        let service = request.agents(self.engine)
        var splitter = LineSplitter()
        var rest = ArraySlice<UInt8>()
        var line = request
        var hasEnded = false
        func next(_ known: [String], example: String) async throws -> [String: JSONValue]? {
            while !hasEnded || !rest.isEmpty {
                if rest.isEmpty, case let piece = try await request.upload() {
                    rest = (piece ?? [0x0A])[...]
                    hasEnded = piece == nil
                }
                do { line.body = Array(try splitter.next(in: &rest, bytesMax: Self.lineBytesMax) ?? []) } catch {
                    throw MeshError(.tooLarge, "a line has at most \(Self.lineBytesMax >> 20) MiB")
                }
                if !line.body.isEmpty { return try line.fields(known, example: example) }
            }
            return nil
        }
        var options =
            try await next(
                [
                    "concurrency", "context", "budget", "labels", "priority", "user", "delay_ms", "webhook",
                    "webhook_secret", "base",
                ], example: "{} as the first line") ?? [:]
        let concurrency = options.removeValue(forKey: "concurrency") ?? .integer(BatchRun.concurrencyDefault)
        guard 1...AgentLimits.openStepsMax ~= concurrency.integer ?? 0 else {
            throw MeshError(.invalidArgument, "'concurrency' is a whole number from 1 to \(AgentLimits.openStepsMax)")
        }
        options["input"] = .null
        line.body = JSON.encode(JSONValue.object(options))
        var call = try RunCall(line, for: service)
        guard !call.isEphemeral, call.start.providerKey == nil else {
            throw MeshError(.invalidArgument, "a batch is durable, and takes no provider key of its caller")
        }
        _ = try service.request(for: call.start, checksInput: false)
        var count = 0
        let rows = try await BatchRows(through: service.actors) {
            do {
                guard let fields = try await next(["input", "files", "file"], example: #"{"input": "Hello"}"#) else {
                    return nil
                }
                guard let input = fields["input"] else { throw MeshError(.invalidArgument, "it lacks 'input'") }
                var row = call.start
                (row.input, row.files) = (input, try RunCall.files(fields["files"] ?? .null))
                try service.check(row)
                count += 1
                return BatchRows.Row(row, file: fields["file"]?.text)
            } catch let error as MeshError {
                throw MeshError(error.code, "the row with the index \(count): \(error.message)", hint: error.hint)
            }
        }
        guard count > 0 else { throw MeshError(.invalidArgument, "the batch has no rows") }
        call.start.input = ["rows": .integer(count), "concurrency": concurrency]
        call.answer = .accepted
        call.start.prepared = try BatchRun.request(for: call.start, rows: rows, in: service)
        return try await AgentRoutes.run(call, service)
    }
}
