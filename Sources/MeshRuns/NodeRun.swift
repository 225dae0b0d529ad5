package import MeshAPI

/// What a run has only on a node: an owner, a session, and the node's other agents. Messages are chat messages as JSON.
package protocol NodeRun: Sendable {
    /// The caller that started the run or its root. Sessions of different owners may have the same name.
    var owner: String? { get }
    var isChild: Bool { get }
    /// The run was canceled or has timed out. An attempt that merely ends is not stopping.
    var isStopping: Bool { get }
    /// The messages that the run will add to its session.
    var remembered: RawJSON { get }

    /// The messages of the session's last exchanges before this run.
    func conversation(lastExchanges count: Int) async throws -> RawJSON
    func remember(_ message: RawJSON)
    /// The session is deleted if no run enters it for `timeToLive` after this one. `shared` episodes outlast that.
    func keepSession(for timeToLive: Duration?, withEpisodes: Bool, shared: Bool) async throws
    /// Of this run so far, and of the earlier runs of its session if they are wanted.
    func usage(withSession: Bool) async throws -> (run: Usage, session: Usage)
    /// The caller's key for a model provider, if it has sent one.
    func providerSecret() async throws -> (provider: String, secret: String)?
    /// Throws `notFound` if there is no such agent.
    func signature(of agent: String) throws -> (description: String, input: JSONValue)
    /// Records a call of a tool that the client executes, and returns its result.
    func showToolCall(_ name: String, arguments: JSONValue, key: String) async throws -> String
    /// Leaves further children out of the run's events.
    func hideChildren()
}
