internal import HTTPTypes
internal import HummingbirdCore
public import MeshAPI
internal import NIOCore

/// Eviction, forced recovery and backups.
public struct RecoveryRoutes: RouteGroup {
    let control: any RecoveryControl

    public init(_ control: any RecoveryControl) { self.control = control }

    public var servesWhileJoining: Bool { true }

    public func register(in routes: inout Routes) {
        routes.add(.post, "/v1/members/{node}/evict", label: "evict", options: .uninterrupted) {
            .json(try await self.control.evict($0["node"]))
        }
        routes.add(.post, "/v1/recover", label: "recover", query: ["accept_loss"], options: .uninterrupted) {
            .json(try await self.control.recover(acceptingLoss: $0.flag("accept_loss")))
        }
        routes.add(.post, "/v1/backup", label: "backup", options: .uninterrupted) { _ in
            Self.response(try await self.control.backup())
        }
    }

    /// A failure cuts the connection before the body's last chunk, so a client can tell that the file is incomplete.
    private static func response(_ backup: any BackupSource) -> Response {
        let body = ResponseBody { writer in
            do {
                while let bytes = try await backup.next() { try await writer.write(ByteBuffer(bytes: bytes)) }
            } catch {
                await backup.close()
                throw error
            }
            await backup.close()
            try await writer.finish(nil)
        }
        return Response(status: .ok, headers: [.contentType: "application/octet-stream"], body: body)
    }
}
