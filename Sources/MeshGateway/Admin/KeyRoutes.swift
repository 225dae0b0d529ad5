internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI

/// The mesh's encryption keys.
struct KeyRoutes: RouteGroup {
    let control: any NodeControl

    var servesWhileJoining: Bool { true }

    func register(in routes: inout Routes) {
        routes.add(.get, "/v1/keys", label: "keys") { _ in .json(await self.control.keys()) }
        routes.add(.post, "/v1/keys", label: "keys", options: .uninterrupted) { _ in
            .json(try await self.control.installKey())
        }
        routes.add(.post, "/v1/keys/{key}/use", label: "keys", query: ["force"], options: .uninterrupted) {
            .json(try await self.control.useKey($0["key"], force: $0.flag("force")))
        }
        routes.add(.delete, "/v1/keys/{key}", label: "keys", query: ["force"], options: .uninterrupted) {
            .json(try await self.control.removeKey($0["key"], force: $0.flag("force")))
        }
    }
}
