/// The code of an agent in a worker. Runs store it.
public struct WorkerVersion: Codable, Hashable, Sendable {
    /// The version that its author gave.
    public var version: String?
    /// The SDK's digest of the code.
    public var source: String?

    public init(version: String?, source: String?) { (self.version, self.source) = (version, source) }

    /// The version that counts as missing if no `source` comes with it.
    private static let placeholder = "0.1.0"

    /// As a contract has them.
    public init(sent version: String?, source: String?) {
        self.init(version: source == nil && version == Self.placeholder ? nil : version, source: source)
    }

    /// What runs and operators call it.
    public var name: String? { self.version ?? self.source }

    /// False also if too little is known to tell.
    public func differs(from other: WorkerVersion?) -> Bool {
        Set([self.version, other?.version].compactMap(\.self)).count > 1
            || Set([self.source, other?.source].compactMap(\.self)).count > 1
    }

    private enum CodingKeys: String, CodingKey { case version, source }
}

/// The workers of an agent that may execute a run.
public struct AgentRoute: Codable, Hashable, Sendable {
    /// The `suspicion` that one worker takes in all.
    public static let suspicionMax = 8

    public var agent: String
    /// The `WorkerVersion.name` that they must have. Nil admits all.
    public var version: String?
    /// The source that they must have. Nil admits all.
    public var source: String?
    /// The deployed worker whose processes they must be. Nil admits only workers that are not deployed.
    package var release: ReleaseID?
    /// Also admits the workers without a given version.
    public var isShared = false
    /// Above 0 for a run that may be the one that crashes its workers. It then shares a worker with few others of its kind.
    public var suspicion = 0

    public init(_ agent: String) { self.agent = agent }

    func admits(_ code: WorkerVersion?) -> Bool {
        guard self.source == nil || self.source == code?.source else { return false }
        return self.version == nil || self.version == code?.name || self.isShared && code?.version == nil
    }
}
