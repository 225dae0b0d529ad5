// The names are those of the JSON, which is snake_case and stable.
// swift-format-ignore-file: AlwaysUseLowerCamelCase

/// What `status` answers. The JSON is stable; its schema is `docs/reference/status.schema.json`.
public struct StatusView: Codable, Sendable {
    public var mesh: MeshView
    public var node: NodeView
    /// This node first, then by name and id.
    public var members: [MemberView]

    public init(mesh: MeshView, node: NodeView, members: [MemberView]) {
        self.mesh = mesh
        self.node = node
        self.members = members
    }
}

public struct MeshView: Codable, Sendable {
    public struct Counts: Codable, Sendable {
        public var alive = 0
        public var suspect = 0
        public var dead = 0
        public var left = 0

        public init() {}
    }

    /// 32 hexadecimal digits.
    public var id: String
    public var name: String
    /// `healthy`, `degraded` (members are suspect, dead, or stopped and expected back) or `joining` (no seed answered yet).
    public var health: String
    public var members: Counts
    /// True from `restore` until `resume`, and otherwise absent.
    public var paused: Bool?
    /// False if the meta group has had no leader for longer than an election, and otherwise absent.
    public var quorum: Bool?
    /// The models and workers that fail, such as `worker/shop`, which `health` does not cover. Absent if there are none.
    public var failing: [String]?

    public init(id: String, name: String, health: String, members: Counts) {
        self.id = id
        self.name = name
        self.health = health
        self.members = members
    }
}

/// The node that answers.
public struct NodeView: Codable, Sendable {
    public var id: String
    public var name: String
    /// `joining`, `ready` or `leaving`.
    public var state: String
    public var version: String
    /// Where peers reach it, UDP and TCP.
    public var address: String
    /// Where HTTP is served; nil if switched off.
    public var http: String?
    public var boot_epoch: UInt64
    public var uptime_s: Double
    /// Lifeguard's local health: 0 is healthy, 7 the worst.
    public var local_health: Int
    /// Actors with a live activation here, and messages waiting in mailboxes here.
    public var actors: Int
    public var mailbox_depth: Int
    /// Packets and frames refused since boot, by reason.
    public var refused: [String: UInt64]
    /// What an operator should know, each with its fix.
    public var warnings: [String]

    public init(
        id: String, name: String, state: String, version: String, address: String, http: String?, boot_epoch: UInt64,
        uptime_s: Double, local_health: Int, actors: Int, mailbox_depth: Int, refused: [String: UInt64],
        warnings: [String]
    ) {
        self.id = id
        self.name = name
        self.state = state
        self.version = version
        self.address = address
        self.http = http
        self.boot_epoch = boot_epoch
        self.uptime_s = uptime_s
        self.local_health = local_health
        self.actors = actors
        self.mailbox_depth = mailbox_depth
        self.refused = refused
        self.warnings = warnings
    }
}

public struct MemberView: Codable, Sendable {
    public var id: String
    public var name: String
    public var address: String
    /// `alive`, `suspect`, `dead` or `left`.
    public var state: String
    /// Seconds since this node learned of `state`.
    public var since_s: Double
    public var incarnation: UInt32
    public var boot_epoch: UInt64
    /// Smoothed; nil until measured, and for the node itself.
    public var rtt_ms: Double?
    /// `udp`, or `stream` where datagrams to the member are lost while its stream works.
    public var path: String?
    public var zone: String
    public var version: String
    public var tags: [String: String]
    public var capabilities: [String: String]
    /// What of them is hardware, as numbers; nil if nothing is.
    public var hardware: HardwareView?
    /// As the member last told; nil if it has not yet.
    public var actors: Int?
    public var mailbox_depth: Int?
    /// `held`, or with `--no-replicas` also `pending`, `handing_over` or `none`; nil in events.
    public var replicas: String?
    /// Whether every group in which it votes keeps a quorum without it. Only for running members.
    public var can_be_lost: Bool?

    public init(
        id: String, name: String, address: String, state: String, since_s: Double, incarnation: UInt32,
        boot_epoch: UInt64, rtt_ms: Double?, path: String? = nil, zone: String, version: String, tags: [String: String],
        capabilities: [String: String], hardware: HardwareView? = nil, actors: Int?, mailbox_depth: Int?
    ) {
        self.id = id
        self.name = name
        self.address = address
        self.state = state
        self.since_s = since_s
        self.incarnation = incarnation
        self.boot_epoch = boot_epoch
        self.rtt_ms = rtt_ms
        self.path = path
        self.zone = zone
        self.version = version
        self.tags = tags
        self.capabilities = capabilities
        self.hardware = hardware
        self.actors = actors
        self.mailbox_depth = mailbox_depth
    }
}

/// The story of one member as this node lived it, oldest first.
public struct WhyView: Codable, Sendable {
    public struct Change: Codable, Sendable {
        public var seconds_ago: Double
        public var from: String?
        public var to: String
        public var cause: String
        public var incarnation: UInt32
        public var boot_epoch: UInt64
        /// Names, or ids where no name is known.
        public var accuser: String?
        public var confirmations: [String]
        public var local_health: Int
        public var round_trips_ms: [Double]

        public init(
            seconds_ago: Double, from: String?, to: String, cause: String, incarnation: UInt32, boot_epoch: UInt64,
            accuser: String?, confirmations: [String], local_health: Int, round_trips_ms: [Double]
        ) {
            self.seconds_ago = seconds_ago
            self.from = from
            self.to = to
            self.cause = cause
            self.incarnation = incarnation
            self.boot_epoch = boot_epoch
            self.accuser = accuser
            self.confirmations = confirmations
            self.local_health = local_health
            self.round_trips_ms = round_trips_ms
        }
    }

    public var member: MemberView
    public var changes: [Change]

    public init(member: MemberView, changes: [Change]) {
        self.member = member
        self.changes = changes
    }
}

public struct ActorView: Codable, Sendable {
    public var path: String
    /// Name of the member that holds the mailbox.
    public var node: String
    public var definition: String
    /// `idle` (no activation), `active` or `failed` (its handler could not be started).
    public var state: String
    /// Messages waiting, the one in its turn included.
    public var depth: Int
    /// Turns completed since the activation began.
    public var processed: UInt64
    /// Of the turn in progress.
    public var turn_age_ms: Int?
    /// The number of the attempt that is in progress or comes next, from 1.
    public var attempt: Int?
    public var last_error: String?
    /// The instance of the worker that holds its activation.
    public var worker: String?
    /// Why its messages do not advance.
    public var stuck: String?

    public init(path: String, node: String, definition: String, state: String, depth: Int, processed: UInt64) {
        self.path = path
        self.node = node
        self.definition = definition
        self.state = state
        self.depth = depth
        self.processed = processed
    }
}

public struct ActorsView: Codable, Sendable {
    public var actors: [ActorView]
    /// The `after` of the next page; nil on the last one.
    public var next: String?
    /// Names of members that did not answer in time: their actors are missing here.
    public var missing: [String]
    /// Partitions that nobody leads at present: their actors are missing here as well.
    public var leaderless: Int

    public init(actors: [ActorView], missing: [String], leaderless: Int) {
        self.actors = actors
        self.missing = missing
        self.leaderless = leaderless
    }
}

public struct DefinitionView: Codable, Sendable {
    /// `Actor`, or a named kind such as `Agent`.
    public var kind: String
    /// Without the prefix of its key.
    public var name: String
    public var path: String
    public var version: UInt64
    /// Name or id of the node where it was applied.
    public var origin: String
    /// `created`, `updated`, `unchanged` or, in a listing, `active`.
    public var change: String
    /// The definition as YAML, as it was applied.
    public var source: String
    /// The key in the table of definitions, such as `agent/support`; nil if that is the name.
    public var key: String?
    /// What is doubtful about a definition that was just applied; nil if nothing is.
    public var warnings: [String]?

    public init(
        kind: String = "Actor", name: String, path: String, version: UInt64, origin: String, change: String,
        source: String
    ) {
        self.kind = kind
        self.name = name
        self.path = path
        self.version = version
        self.origin = origin
        self.change = change
        self.source = source
    }

    /// Whether a word names this kind: in any case, singular or plural, or as `all`.
    public func hasKind(_ word: String) -> Bool { word == "all" || Self.word(word, names: self.kind) }

    public static func word(_ word: String, names kind: String) -> Bool {
        let singular = kind.lowercased()
        let plurals =
            [singular + "s", singular + "es"] + (singular.hasSuffix("y") ? ["\(singular.dropLast())ies"] : [])
        return ([singular] + plurals).contains(word.lowercased())
    }
}
