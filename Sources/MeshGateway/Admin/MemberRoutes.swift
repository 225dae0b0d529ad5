internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore

/// The node, the members and the settings of the mesh.
struct MemberRoutes: RouteGroup {
    let control: any NodeControl

    var servesWhileJoining: Bool { true }

    func register(in routes: inout Routes) {
        routes.add(.get, "/v1/status", label: "status", access: .observe) { _ in .json(await self.control.status()) }
        routes.add(.get, "/v1/doctor", label: "doctor") { _ in .json(await self.control.doctor()) }
        routes.add(.get, "/v1/members", label: "members", access: .observe) { _ in
            .json(["members": await self.control.status().members])
        }
        routes.add(.get, "/v1/members/{node}/why", label: "why", access: .observe) {
            .json(try await self.control.why($0["node"]))
        }
        routes.add(.get, "/v1/capabilities", label: "capabilities", access: .observe, query: ["node"]) {
            .json(["nodes": try await self.control.capabilities(of: $0.query["node"].map(String.init))])
        }

        let drain = "/v1/members/{node}/drain"
        routes.add(.get, drain, label: "drain", access: .observe) {
            .json(try await self.control.drain($0["node"], .look))
        }
        routes.add(.post, drain, label: "drain", query: ["reason"], options: .uninterrupted) {
            .json(try await self.control.drain($0["node"], .begin(reason: String($0.query["reason"] ?? ""))))
        }
        routes.add(.delete, drain, label: "drain", options: .uninterrupted) {
            .json(try await self.control.drain($0["node"], .cancel))
        }

        routes.add(.get, "/v1/settings", label: "settings", access: .observe) { _ in
            .json(try await self.control.settings(SettingsRequest()))
        }
        routes.add(
            .post, "/v1/settings", label: "settings", query: ["replicas", "replace_after_ms"], options: .uninterrupted
        ) {
            .json(try await self.control.settings($0.settings()))
        }
        routes.add(.post, "/v1/init", label: "init", query: ["force"], options: .uninterrupted) {
            try await self.control.found(isForced: $0.query["force"] == "true")
            return .json(["state": "founded"])
        }
        routes.add(.post, "/v1/leave", label: "leave", query: ["force", "timeout_ms"], options: .uninterrupted) {
            try await self.control.leave(within: $0.waitLimit(), isForced: $0.flag("force"))
            return .json(["state": "leaving"], status: .accepted)
        }
    }
}

extension RoutedRequest {
    /// How long what was asked for may take.
    fileprivate func waitLimit() throws(MeshError) -> Duration? {
        guard let text = self.query["timeout_ms"] else { return nil }
        guard let milliseconds = Int64(text), 1...Self.deadlineMax ~= milliseconds else {
            throw MeshError(.invalidArgument, "timeout_ms must be a whole number from 1 to \(Self.deadlineMax)")
        }
        return .milliseconds(milliseconds)
    }

    /// What shall be otherwise; the mesh itself says what it can be.
    fileprivate func settings() throws(MeshError) -> SettingsRequest {
        func number(_ name: String) throws(MeshError) -> Int64? {
            guard let text = self.query[name] else { return nil }
            guard let number = Int64(text), 1...(1 << 40) ~= number else {
                throw MeshError(.invalidArgument, "\(name) must be a whole number above 0")
            }
            return number
        }
        let replicas = try number("replicas")
        let replaceAfter = try number("replace_after_ms")
        guard replicas != nil || replaceAfter != nil else {
            throw MeshError(
                .invalidArgument, "no setting was given", hint: "add ?replicas=3 or ?replace_after_ms=300000")
        }
        return SettingsRequest(
            replicas: replicas.map { Int(clamping: $0) }, replaceAfter: replaceAfter.map { .milliseconds($0) })
    }
}
