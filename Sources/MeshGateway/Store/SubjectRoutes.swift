internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
public import MeshStore

/// Publishing to a subject, and subscribing to a pattern.
public struct SubjectRoutes: RouteGroup {
    let subjects: Subjects

    public init(_ subjects: Subjects) { self.subjects = subjects }

    public func register(in routes: inout Routes) {
        routes.add(
            .post, "/v1/subjects/**", label: "publish", teams: .scoped, access: .work, query: ["namespace"],
            options: [.body, .uninterrupted]
        ) {
            request in
            let json = request.headers[.messageHeaders] ?? "{}"
            guard let headers = try? JSON.decode([String: String].self, from: json.utf8) else {
                throw MeshError(.invalidArgument, "Meshnode-Headers must be a JSON object of strings")
            }
            for namespace in try await Self.audiences(of: request) {
                try await self.subjects.publish(request.name(), request.body, headers: headers, in: namespace)
            }
            return Response(status: .noContent)
        }
        routes.add(
            .get, "/v1/subjects/**", label: "subscribe", teams: .scoped, access: .work, query: ["group", "namespace"]
        ) {
            request in
            let namespace = try await request.storeNamespace()
            let pattern = try NamePattern(request.name())
            let group = request.query["group"].map(String.init)
            return .eventStream { stream in
                try await self.subjects.subscribe(
                    to: pattern, group: group?.isEmpty == true ? nil : group, in: namespace
                ) {
                    delivery in
                    switch delivery {
                    case .ready: try await stream.send("ready", json: true)
                    case .messages(let messages): try await stream.send(messages.map { ("message", $0) })
                    case .dropped(let count):
                        try await stream.send("dropped", json: count)
                        try await stream.send("gap", json: ["reason": "slow"])
                    case .missed: try await stream.send("gap", json: ["reason": "unreachable"])
                    }
                }
            }
        }
    }

    /// An agent's errors reach its namespace and the subscribers without one, if either of the two has published them.
    private static func audiences(of request: RoutedRequest) async throws -> [String?] {
        let subject = try request.name()
        let namespace = try await request.storeNamespace()
        let errors = "mesh.errors."
        guard subject.hasPrefix(errors), let namespaces = request.policy.namespaces,
            let home = namespaces.namespace(of: AgentCatalog.key(of: String(subject.dropFirst(errors.count)))),
            namespace ?? home == home
        else { return [namespace] }
        return [home, nil]
    }
}

extension HTTPField.Name {
    fileprivate static let messageHeaders = Self("Meshnode-Headers") ?? .eTag
}
