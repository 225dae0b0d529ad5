internal import HTTPTypes
internal import HummingbirdCore
public import MeshAgents
internal import NIOCore

/// The files that runs keep below `/state`.
public struct FileRoutes: RouteGroup {
    let engine: Engine

    public init(_ engine: Engine) { self.engine = engine }

    public func register(in routes: inout Routes) {
        let root = "/v1/agents/{name}/files"
        routes.add(.get, root, label: "files", access: .read, query: ["session", "owner"], on: self.engine) {
            .json([
                "files": try await $0.sessions(self.engine, admitsWorkers: true).files(
                    of: $0["name"], session: $0.query["session"].map(String.init))
            ]
            )
        }
        routes.add(.get, root + "/**", label: "files", access: .read, query: ["session", "owner"], on: self.engine) {
            let bytes = try await $0.sessions(self.engine, admitsWorkers: true).file(
                $0.name(), of: $0["name"], session: $0.query["session"].map(String.init))
            return Response(
                status: .ok, headers: [.contentType: "application/octet-stream"],
                body: ResponseBody(byteBuffer: ByteBuffer(bytes: bytes)))
        }
        routes.add(.delete, root, label: "files", options: .uninterrupted, on: self.engine) {
            try await $0.agents(self.engine).deleteFiles(of: $0["name"])
            return Response(status: .noContent)
        }
    }
}
