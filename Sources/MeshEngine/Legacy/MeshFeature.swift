package import MeshAPI
package import MeshCore
internal import MeshStore

/// What a mesh cannot do while it has an older member, which would drop or misread it.
///
/// Code above the mesh asks for a feature, and never for a version. The text names the feature in a refusal.
package enum MeshFeature: String {
    // Need protocol 8, and are refused until then.
    case signals, retries, drafts, evaluations, erasures, namespaces
    case continuations = "runs that continue as new"
    case approvers = "questions that name who may answer"
    case tags = "labels, priority, user and on_busy"
    case audit = "entries of the audit log"
    case keyOptions = "keys with a namespace, the role approver, a new kind of limit or the name of an earlier key"
    case sharedFiles = "shared files"
    case sessionLists = "lists of sessions"
    case usageIntervals = "reports by interval"
    case runSchedules = "schedules with an agent, a time zone, a catch-up window or a definition"
    // Need protocol 8, and are done the older way until then.
    case dispatcher, partitionKeys, gatePages, encryptedWebhooks
    // Need protocol 9.
    case positions
    case checkedNames, guardedRuns
    case providerWaits
    case batches = "batches, and retries of more than 250 children,"
    case runWarnings
    case toolCalls
    case largeRuns
    case triggers = "webhooks of runs, pausing or running a schedule, and a function's schedule or channels"
    case unknownPrices
    case backupTimes = "records of backups"
    case inheritedVersions
    case flowControl = "rate, concurrency_key and delayed starts"
    case undoOnFailure = "agents that undo their steps when a run fails"
    case payers
    case keyPrefixes, distantChildren
    case namespaceBudgets = "budgets of namespaces"
    case secrets = "stored secrets"
    case newerFields = "definitions with this field"
    // Need protocol 10.
    case conversations = "steering, titles and rewinds"
    case workspaces, patientWebhooks
    case browsers = "tokens for browsers"
    case keyUpdates = "changes of a key's limits"
    case summaries, currentLimits, deletedNames, sessionExpiry, troubles
    case countedBudgets = "budgets of steps or descendants"
    case queuePauses = "paused queues"
    case diskReports = "reports of the disk's use"
    // Need protocol 11.
    case rewoundPuts
    case bases
    case scratchSpace = "tools with scratch space"
    case sandboxSettings = "sandboxes with network or environment"
    case callRecords
    case skillCategories = "skills in directories of categories"
    case repairs
    case joinedCommits
    case deploys
    case uninvitedNames
    case clientConversations
    case lentWorkspaces, sessionTraces, appliedWrites
    case slackConversations
    case slackOptions = "Slack channels with app_token, replies or senders"
    // Need protocol 12.
    case stepTables = "settlements and match_by_input"
    case overlays = "sandboxes with image, overlay or shared_memory"
    case packageSources
    case forgeChannels = "channels of the types gitea and github"
    case webhookTemplates = "webhook channels with input or base"
    case ignoredFiles
    case reranking = "RAG pipelines that rerank"
    case expectedFiles
    case contentClassifiers = "content filters with a classifier"
    case sessionRules = "sandboxes with the rule for a ticket, a template in push, or settings for git"
    case changedGuidance
    case otherOwners = "runs for another owner"
    case markedVariables = "lists of secret and plain variables"

    fileprivate var needsThirdRunFormat: Bool {
        switch self {
        case .payers, .namespaceBudgets, .backupTimes,
            .checkedNames, .guardedRuns, .keyPrefixes, .distantChildren,
            .positions, .runWarnings, .toolCalls, .unknownPrices, .inheritedVersions, .flowControl, .undoOnFailure,
            .newerFields, .largeRuns, .batches, .providerWaits, .triggers, .secrets:
            true
        default: false
        }
    }
}

extension MeshClient {
    package func supports(_ feature: MeshFeature) -> Bool {
        switch feature {
        case .stepTables, .packageSources, .markedVariables: self.usesSixthRunFormat
        case .reranking, .contentClassifiers, .forgeChannels: self.usesSixthRunFormat
        case .webhookTemplates, .ignoredFiles: self.usesSixthRunFormat
        case .sessionRules, .changedGuidance: self.usesSixthRunFormat
        case .expectedFiles, .otherOwners: self.usesSixthRunFormat
        case .overlays: self.usesSixthRunFormat
        case .skillCategories: self.usesFifthRunFormat
        case .uninvitedNames, .scratchSpace, .sandboxSettings: self.usesFifthRunFormat
        case .bases: self.usesFifthRunFormat
        case .callRecords, .repairs, .rewoundPuts, .joinedCommits: self.usesFifthRunFormat
        case .clientConversations, .deploys: self.usesFifthRunFormat
        case .lentWorkspaces, .sessionTraces, .appliedWrites: self.usesFifthRunFormat
        case .slackConversations, .slackOptions: self.usesFifthRunFormat
        case .conversations, .workspaces, .patientWebhooks, .browsers, .keyUpdates, .summaries, .currentLimits,
            .deletedNames, .sessionExpiry, .troubles, .countedBudgets, .queuePauses, .diskReports:
            self.usesFourthRunFormat
        default: feature.needsThirdRunFormat ? self.usesThirdRunFormat : self.usesPartitionKeys
        }
    }

    package func require(_ feature: MeshFeature) throws(MeshError) {
        guard !self.supports(feature) else { return }
        guard feature != .runSchedules else {
            throw MeshError(
                .unavailable, "\(feature.rawValue) need a newer meshnode on every member",
                hint: "upgrade and restart the members one at a time")
        }
        throw MeshError(
            .conflict, "\(feature.rawValue) need every member at this release",
            hint: "finish the upgrade; 'meshnode members' shows the versions")
    }

    /// Like `require`, but a node that has just started gets a moment to learn the mesh's version.
    package func awaitSupport(of feature: MeshFeature, within timeout: Duration = .seconds(3)) async throws {
        var backoff = PollBackoff(for: timeout)
        while !self.supports(feature), try await backoff.wait() {}
        try self.require(feature)
    }
}
