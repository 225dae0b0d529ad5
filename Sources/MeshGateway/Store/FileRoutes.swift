internal import HTTPTypes
internal import HummingbirdCore
public import MeshEngine
internal import MeshJournal
internal import MeshServices
internal import NIOCore

/// The files that runs keep below `/state`.
public struct FileRoutes: RouteGroup {
    let engine: Engine
    private let storage: FileService.Storage

    public init(_ engine: Engine) { (self.engine, self.storage) = (engine, FileService.Storage(engine)) }

    public func register(in routes: inout Routes) {
        let root = "/v1/agents/{name}/files"
        let scope = ["session", "owner", "run", "shared"]
        routes.add(
            .get, root, label: "files", teams: .files, access: .read,
            query: scope + ["prefix", "from", "limit", "step"],
            on: self.engine
        ) {
            let limit = try pageLimit($0.value("limit"), default: 1_000, max: 50_000)
            return .json(
                try await self.files($0).list(prefix: $0.prefix(), from: String($0.query["from"] ?? ""), limit: limit))
        }
        routes.add(
            .get, root + "/**", label: "files", teams: .files, access: .read, query: scope + ["step"], on: self.engine
        ) {
            try await self.content(of: $0.name(), in: self.files($0))
        }
        routes.add(
            .put, root + "/**", label: "files", teams: .ownAgent, access: .work, query: scope + ["revision"],
            options: .upload,
            on: self.engine
        ) { request in
            let revision = try await self.files(request).put(
                request.name(), request.writeOptions(), size: request.headers[.contentLength].flatMap { Int($0) }
            ) { try await request.upload() }
            return .json(["revision": revision])
        }
        routes.add(
            .delete, root + "/**", label: "files", teams: .ownAgent, access: .work, query: scope + ["revision"],
            on: self.engine
        ) {
            try await self.files($0).delete($0.name(), $0.writeOptions())
            return Response(status: .noContent)
        }
        routes.add(
            .delete, root, label: "files", teams: .ownAgent, query: ["owner", "shared"], options: .uninterrupted,
            on: self.engine
        ) {
            try await self.files($0).clear()
            return Response(status: .noContent)
        }
    }

    private func files(_ request: RoutedRequest) async throws -> FileService {
        var scope = FileScope(
            agent: request["name"], session: request.query["session"].map(String.init),
            run: request.query["run"].map(String.init),
            isShared: request.query["shared"] == nil ? nil : try request.flag("shared"))
        scope.step = request.value("step")
        let service = try request.owned(self.engine, admitsWorkers: true)
        scope.isOfOtherOwner = service.caller.id != request.caller.id
        return try await FileService(scope, for: service, in: self.storage)
    }

    private func content(of path: String, in files: FileService) async throws -> Response {
        let content = try await files.read(path)
        var headers: HTTPFields = [.contentType: "application/octet-stream"]
        headers[.revision] = content.revision.map(String.init)
        // Without a length, so that each write has a timeout.
        let body = ResponseBody { writer in
            for index in 0... {
                guard let piece = try await files.piece(index, of: content) else { break }
                try await writer.write(ByteBuffer(bytes: piece))
            }
            try await writer.finish(nil)
        }
        return Response(status: .ok, headers: headers, body: body)
    }
}
