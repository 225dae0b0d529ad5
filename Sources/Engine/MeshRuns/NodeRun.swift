package import MeshAPI

/// What a run has only on a node: an owner, a session, and the node's other agents.
package protocol NodeRun: Sendable {
    /// The caller that started the run or its root. Sessions of different owners may have the same name.
    var owner: String? { get }
    /// The owner, or the caller of the turn if an actor has started the run or its root.
    var actsFor: String? { get }
    var user: String? { get }
    var isChild: Bool { get }
    var isTrial: Bool { get }
    /// Its flow sorts the mappings that a template writes, since it has begun before the version gate.
    var sortsMappings: Bool { get }
    /// Those of the run's input, and those of the earlier messages that the caller has supplied, without their bytes.
    var inputFiles: [ChatFile] { get }
    var earlierFiles: [ChatFile] { get }
    /// The run was canceled or has timed out. An attempt that merely ends is not stopping.
    var isStopping: Bool { get }

    /// The messages of the session's last exchanges before this run.
    func conversation(lastExchanges count: Int) async throws -> [ChatMessage]
    func remember(_ message: ChatMessage)
    /// The session is deleted if no run enters it for `timeToLive` after this one. `shared` episodes outlast that.
    func keepSession(for timeToLive: Duration?, withEpisodes: Bool, shared: Bool, isCopied: Bool) async throws
    /// The usage of this run so far, and of the earlier runs of its session if they are wanted.
    func usage(withSession: Bool) async throws -> (run: Usage, session: Usage)
    /// The caller's key for a model provider, if it has sent one.
    func providerKey() async throws -> ProviderKey?
    /// Throws `notFound` if there is no such agent.
    func signature(of agent: String) throws -> (description: String, input: JSONValue)
    /// Records a call of a tool that the client executes, and returns its result.
    func showToolCall(_ name: String, arguments: JSONValue, key: String) async throws -> String
    /// Leaves further children out of the run's events.
    func hideChildren()
    /// Whether an earlier attempt has accepted the arguments of the tool call with this key.
    func hasAccepted(toolCall key: String) -> Bool
    /// Whether a case's recording answers for the tool, in a single step.
    func replays(tool: String) -> Bool
    /// Lets `change` rewrite the conversation that a case gives to this run. Other runs have none.
    func filterCaseHistory(_ change: (inout [ChatMessage]) async throws -> Void) async throws

    /// Those that a step has returned.
    func files(ofStep key: String) -> [ChatFile]
    func bytes(of file: ChatFile) async throws -> [UInt8]?
    /// Stores the files. They and the sources are recorded with the step's end.
    func record(files: [ChatFile], sources: [RunSource], of step: RunStep) async throws
    /// The journal keeps the agent's `spec.guardrails`, so that they apply whenever its steps are shown.
    func record(guardrails: JSONValue)
    /// The run's steps keep only what a replay needs, and show none of it.
    func stopRecording()
}
