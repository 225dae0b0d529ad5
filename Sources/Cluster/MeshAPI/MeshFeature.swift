package import MeshAPI
package import MeshCore
internal import MeshPlacement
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
    // Need protocol 13.
    case derivedKeys, continuedUndo, rankedSteps
    case ticketAnnouncements, ticketExpiry
    case actorSteps = "runs that call actors"
    case cardSkills = "agents with a list in spec.skills"
    case estimatedMemory = "models with 'gpu.memory: auto'"

    /// The `MeshVersion` from which every member understands the feature.
    fileprivate var version: UInt16 {
        switch self {
        case .signals, .retries, .drafts, .evaluations, .erasures, .namespaces, .continuations, .approvers, .tags,
            .audit, .keyOptions, .sharedFiles, .sessionLists, .usageIntervals, .runSchedules, .dispatcher,
            .partitionKeys, .gatePages, .encryptedWebhooks:
            MeshVersion.partitionKeys
        case .positions, .checkedNames, .guardedRuns, .providerWaits, .batches, .runWarnings, .toolCalls, .largeRuns,
            .triggers, .unknownPrices, .backupTimes, .inheritedVersions, .flowControl, .undoOnFailure, .payers,
            .keyPrefixes, .distantChildren, .namespaceBudgets, .secrets, .newerFields:
            MeshVersion.thirdRunFormat
        case .conversations, .workspaces, .patientWebhooks, .browsers, .keyUpdates, .summaries, .currentLimits,
            .deletedNames, .sessionExpiry, .troubles, .countedBudgets, .queuePauses, .diskReports:
            MeshVersion.fourthRunFormat
        case .rewoundPuts, .bases, .scratchSpace, .sandboxSettings, .callRecords, .skillCategories, .repairs,
            .joinedCommits, .deploys, .uninvitedNames, .clientConversations, .lentWorkspaces, .sessionTraces,
            .appliedWrites, .slackConversations, .slackOptions:
            MeshVersion.fifthRunFormat
        case .stepTables, .overlays, .packageSources, .forgeChannels, .webhookTemplates, .ignoredFiles, .reranking,
            .expectedFiles, .contentClassifiers, .sessionRules, .changedGuidance, .otherOwners, .markedVariables:
            MeshVersion.sixthRunFormat
        case .derivedKeys, .continuedUndo, .rankedSteps, .actorSteps, .cardSkills: MeshVersion.reliableActors
        case .estimatedMemory: MeshVersion.reliableActors
        case .ticketAnnouncements, .ticketExpiry: MeshVersion.reliableActors
        }
    }
}

extension MeshClient {
    package func supports(_ feature: MeshFeature) -> Bool { self.meshVersion >= feature.version }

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
