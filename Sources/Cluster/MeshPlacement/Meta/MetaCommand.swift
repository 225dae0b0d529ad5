public import MeshCore
public import MeshRaft

/// A change of the mesh as a whole; one entry of the meta group holds several.
public enum MetaCommand: Hashable, Sendable {
    /// The first of all: how many partitions there are, for ever, and who holds them at first.
    case found(partitions: Int, AdmittedMember)
    /// Lets a member in, or tells anew where it is, what it understands and which role it has.
    case admit(AdmittedMember)
    case evict(NodeID, reason: String)
    case drain(NodeID, reason: String)
    /// It goes by its own word.
    case leave(NodeID)
    /// Cancels a member's `drain` or `leave`.
    case cancelDrain(NodeID)
    /// Stored as it is, not computed anew. `expects` is the version of the state that it was planned on.
    case place([PlacementChange], expects: LogIndex)
    /// All or none. With `expects`, only while `DefinitionTable.digest(around:)` has that value.
    case define([ActorDefinition], origin: NodeID, expects: UInt64? = nil)
    case delete(definition: String, origin: NodeID)
    /// What a member knows and this group does not, because it lost its log or is younger: the higher version holds.
    case adopt([AppliedDefinition])
    case setReplicas(Int)
    case setReplaceAfter(Duration)
    /// Entries of this version may be written from here on; never lowered.
    case raiseVersion(UInt16)

    public static let changesMax = Int(UInt16.max)
    public static let definitionsMax = 256
}

extension MetaCommand {
    /// Says what no entry could hold, before it is proposed; what the state refuses is another matter.
    public func validate() throws(MeshError) {
        func check(_ condition: Bool, _ complaint: @autoclosure () -> String, hint: String = "") throws(MeshError) {
            guard condition else { throw MeshError(.invalidArgument, complaint(), hint: hint) }
        }
        func checkText(_ text: String, _ what: String) throws(MeshError) {
            try check(
                text.utf8.count <= AdmittedMember.textBytesMax,
                "\(what) has \(text.utf8.count) bytes of at most \(AdmittedMember.textBytesMax)", hint: "shorten it")
        }
        switch self {
        case .found(let partitions, let member):
            try check(1...Int(UInt16.max) ~= partitions, "\(partitions) partitions; there are 1 to \(UInt16.max)")
            try checkText(member.name, "the name")
        case .admit(let member): try checkText(member.name, "the name")
        case .evict(_, let reason), .drain(_, let reason): try checkText(reason, "the reason")
        case .place(let changes, _):
            try check(changes.count <= Self.changesMax, "\(changes.count) partitions change at once")
            try check(
                changes.allSatisfy { 1...ReplicaSet.replicasMax ~= $0.replicas.count },
                "a partition has 1 to \(ReplicaSet.replicasMax) replicas")
        case .define(let definitions, _, _):
            try check(
                definitions.count <= Self.definitionsMax, "\(definitions.count) definitions at once",
                hint: "split the file")
            for definition in definitions { try definition.validate() }
        case .delete(let name, _):
            try check(ActorDefinition.isKey(name), "'\(name.prefix(64))' is not the name of a definition")
        case .adopt(let definitions):
            try check(definitions.count <= Self.definitionsMax, "\(definitions.count) definitions at once")
        case .setReplicas(let count):
            try check(MeshSettings.replicas.contains(count), "a partition must have 1, 3 or 5 replicas, not \(count)")
        case .setReplaceAfter(let duration):
            try check(
                MeshSettings.replaceAfter.contains(duration),
                "a dead member is replaced after 1 second to 7 days, not \(duration)")
        case .leave, .cancelDrain, .raiseVersion: break
        }
    }
}

/// What one entry of the meta group says.
public struct MetaEntry: Hashable, Sendable {
    public static let commandsMax = 255

    /// The proposer's clock, for the history.
    public var at: WallMilliseconds
    public var commands: [MetaCommand]

    public init(at: WallMilliseconds, _ commands: [MetaCommand]) {
        self.at = at
        self.commands = commands
    }
}

/// What became of one command.
public enum MetaOutcome: Hashable, Sendable {
    public struct Defined: Hashable, Sendable {
        public var applied: AppliedDefinition
        public var change: DefinitionTable.Change
    }

    case done
    /// It was so already.
    case unchanged
    case defined([Defined])
    case deleted(AppliedDefinition)
    /// Planned on a state that is no longer: plan again.
    case stale
    case refused(MeshError)
}
