/// The API key or the JWT of a worker. The runs that its actors start belong to it. A `TurnStart` stores it.
public struct WorkerKey: Codable, Sendable {
    /// The node adds this to the features of a worker whose key is limited to agents or paths. Its runs may call no actor.
    package static let limitedFeature = "limited_to_agents"

    package var id: String
    package var namespace: String?
    package var tokensPerDay: Int?
    package var userTokensPerDay: Int?
    package var isLimited = false

    private enum CodingKeys: String, CodingKey { case id, namespace, tokensPerDay, userTokensPerDay }

    package init(id: String) { self.id = id }
}
