package import MeshAPI
package import MeshRuns
package import MeshStore
package import MeshWorkspaces

/// One entry of a run's journal. This is a stored format: fields may be added, as optionals, and never renamed.
package enum JournalEntry: Codable, Sendable {
    /// Always the first.
    case accepted(input: RawJSON, variables: RawJSON?, blob: Blob? = nil)
    case attempt(AttemptStart)
    indirect case began(StepStart)
    indirect case ended(StepEnd)
    /// A question of the run or of a descendant has opened, or some have closed.
    case asked(Question)
    case settled(questions: [String])
    /// The sandbox of a step in progress is about to send a write, or has got its answer.
    indirect case wrote(step: String, write: NetworkWrite)
    /// A row of a retry's table.
    indirect case earlier(EarlierStep)
    case parted(Parting)
    /// Always the last.
    case finished(RunEnd)

    private enum CodingKeys: String, CodingKey {
        case accepted, attempt, began, ended, asked, settled, wrote, earlier, parted, finished
    }
}

package struct AttemptStart: Codable, Sendable {
    package var number: Int
    /// The node's id, and its name at that time.
    package var host: String
    package var node: String
    /// The run was parked before; otherwise a later attempt replaces one that was interrupted.
    package var wasParked: Bool?

    package init(number: Int, host: String, node: String, wasParked: Bool? = nil) {
        self.number = number
        self.host = host
        self.node = node
        self.wasParked = wasParked
    }

    private enum CodingKeys: String, CodingKey { case number, host, node, wasParked }
}

package struct StepEnd: Codable, Sendable {
    package var key: String
    package var result: RawJSON?
    /// Only of a child: its `RunEnd.exact`. It moves to `blob` with the result.
    package var exact: RawJSON?
    @Boxed package var error: AgentError? = nil
    /// All chunks that were not withdrawn.
    package var text: String?
    /// The position in the live buffer at which `text` begins, if chunks were withdrawn before it.
    package var firstItem: Int?
    /// The position there after the last progress or reasoning, which a reader fetches before it passes this end.
    package var progressEnd: Int?
    @Boxed package var usage: Usage? = nil
    /// The model that `usage` belongs to, if it is known.
    package var model: String?
    /// A model's answer ended at its token limit.
    package var isTruncated: Bool?
    /// Some of its tokens have no known price.
    package var isUnpriced: Bool?
    /// What the step's model requests had to leave out.
    package var warnings: [String]?
    /// Random for each answer to a question, so that its sender can tell whether it was the first.
    package var token: String?
    /// What the step wrote below `/state`.
    package var files: [String: FileWrite]?
    /// What a worker's step changed in its arguments. Only a replay or an evaluation gets it.
    package var changes: RawJSON?
    /// A `StepRecord`. Only those who show it or add to it parse it.
    package var record: RawJSON?
    /// Holds the result, the text, the files, the changes and the record if they are large.
    @Boxed package var blob: Blob? = nil
    @Boxed package var findings: Findings? = nil
    /// The step has succeeded, and must be undone if the run is stopped.
    package var undo: Bool?
    /// It has read its idempotency key, or it is a child that has had an effect.
    package var hasEffect: Bool?
    /// Nil unless a worker's step has sent requests with derived keys; see `EarlierRequests.failed`.
    package var failedRequests: [String]?
    /// Only of a child that has had an effect, and has not completed.
    @Boxed package var outline: ChildOutline? = nil
    /// Only of a child.
    @Boxed package var effects: ChildEffects? = nil
    /// Only of a child. One that has completed without an effect has none.
    @Boxed package var account: EffectAccount? = nil
    /// Only if its sandbox has used the network.
    @Boxed package var network: NetworkUse? = nil
    package var at: UInt64 = 0
    /// Not stored: its reader has left out the values that `blob` would hold; see `ValueRoom`.
    package var isAbridged = false

    package init(
        key: String, result: RawJSON? = nil, error: AgentError? = nil, usage: Usage? = nil, token: String? = nil,
        at: UInt64 = 0
    ) {
        self.key = key
        self.result = result
        self.error = error
        self.usage = usage
        self.token = token
        self.at = at
    }

    private enum CodingKeys: String, CodingKey {
        case key, result, error, text, firstItem, progressEnd, usage, model, isTruncated, warnings, token, files, blob,
            findings, at
        case failedRequests
        case undo, effects, record, changes, isUnpriced, account, network, hasEffect, outline, exact
    }
}

package struct RunEnd: Codable, Sendable {
    package var status: RunStatus
    package var output: RawJSON?
    /// An SDK's note on what the JSON of the output lacks. It moves to `blob` with the output.
    package var exact: RawJSON?
    /// The output is the text of this step, and is not stored twice.
    package var outputStep: String?
    @Boxed package var error: AgentError? = nil
    /// The key of the step whose error the function has passed on.
    package var failedStep: String?
    /// How many entries the journal had when a cancel or a timeout stopped the run.
    package var stopIndex: Int?
    /// Holds a large output.
    @Boxed package var blob: Blob? = nil
    /// For the run actor to hand on, and not stored: the parent's copy of a large output, and the changes to `/state`.
    @Boxed package var parentBlob: Blob? = nil
    package var files: [FileChange]?
    /// Likewise, the session's copy of the files in the exchange.
    @Boxed package var sessionBlob: Blob? = nil
    /// Likewise, what the session needs to know about the exchange, and the ends of the runs that have steered this one.
    @Boxed package var change: EntryChange? = nil
    package var joined: [RunEnd]?
    /// Likewise, what the parent's step inherits.
    @Boxed package var findings: Findings? = nil
    /// Likewise, that the parent's attempt gets the output directly.
    package var isHandedOver: Bool?
    /// Likewise, that `files` go to the files of the run's owner. It waits for the version gate.
    package var isPerOwner: Bool?
    /// Likewise, the files that the session has from now on.
    @Boxed package var sessionFiles: SnapshotHold? = nil
    /// What has changed in a session's workspace after the run's last step.
    @Boxed package var workspace: WorkspaceChange? = nil
    package var at: UInt64 = 0

    package init(
        status: RunStatus, output: RawJSON? = nil, outputStep: String? = nil, error: AgentError? = nil,
        failedStep: String? = nil, stopIndex: Int? = nil, blob: Blob? = nil, parentBlob: Blob? = nil,
        files: [FileChange]? = nil, sessionBlob: Blob? = nil, change: EntryChange? = nil, joined: [RunEnd]? = nil,
        findings: Findings? = nil, isHandedOver: Bool? = nil, sessionFiles: SnapshotHold? = nil,
        workspace: WorkspaceChange? = nil, at: UInt64 = 0
    ) {
        self.status = status
        self.output = output
        self.outputStep = outputStep
        self.error = error
        self.failedStep = failedStep
        self.stopIndex = stopIndex
        self.blob = blob
        self.parentBlob = parentBlob
        self.files = files
        self.sessionBlob = sessionBlob
        self.change = change
        self.joined = joined
        self.findings = findings
        self.isHandedOver = isHandedOver
        self.sessionFiles = sessionFiles
        self.workspace = workspace
        self.at = at
    }

    private enum CodingKeys: String, CodingKey {
        case status, output, outputStep, error, failedStep, blob, parentBlob, files, sessionBlob, findings, at
        case isHandedOver, change, joined, sessionFiles, workspace, stopIndex, exact, isPerOwner
    }
}

extension Question {
    package static func id(at step: String, of run: String) -> String { String(digest(run, step).prefix(12)) }
}
