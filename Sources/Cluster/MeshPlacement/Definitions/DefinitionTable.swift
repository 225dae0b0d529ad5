internal import MeshCapabilities
public import MeshCore
internal import MeshMailboxes
internal import MeshMembership

/// A definition at a version, or the trace of its deletion.
///
/// If two entries share a name, the higher (version, origin) wins on every member, regardless of arrival order.
/// A deletion is kept, so that a member that was offline cannot bring the definition back.
public struct AppliedDefinition: Hashable, Sendable {
    public var name: String
    /// Counted by the log of the meta group; compared before the origin.
    public var version: UInt64
    /// Where it was applied or deleted.
    public var origin: NodeID
    /// Nil once deleted.
    public var definition: ActorDefinition?

    public init(name: String, version: UInt64, origin: NodeID, definition: ActorDefinition?) {
        self.name = name
        self.version = version
        self.origin = origin
        self.definition = definition
    }

    /// Versions count changes made by people; beyond this, somebody damaged them.
    static let versionMax = UInt64.max / 2

    /// The version of the next change.
    fileprivate func nextVersion() throws(MeshError) -> UInt64 {
        guard self.version < Self.versionMax else {
            throw MeshError(
                .conflict, "the definition \(self.name) has version \(self.version), which leaves no next one",
                hint: "use another name")
        }
        return self.version + 1
    }

    public func supersedes(_ other: AppliedDefinition) -> Bool {
        (self.version, self.origin) > (other.version, other.origin)
    }
}

/// All definitions of the mesh, as one member knows them.
public struct DefinitionTable: Sendable {
    public enum Change: String, Sendable { case created, updated, unchanged, deleted }

    /// The maximum number of names in use, which the daemon enforces.
    /// It is also the `capacity` for log entries of an early version; see `MetaState.namesMax`.
    public static let countMax = 4096
    public static let capacityMax = 250_000

    /// The maximum number of names, including deleted ones.
    public var capacity = Self.capacityMax
    /// By name.
    public private(set) var entries: [AppliedDefinition] = []
    /// Equal tables have equal digests.
    public private(set) var digest: UInt64 = 0
    /// Raised by every change; lets others keep what they resolved.
    public private(set) var generation: UInt64 = 0
    /// Live definitions by number of segments, each list in order of precedence.
    private var candidates: [[AppliedDefinition]] = Array(repeating: [], count: ActorPath.segmentsMax + 1)

    /// Those whose handler is named, by its kind.
    private var kinds: [String: [ActorDefinition]] = [:]

    public init() { self.index() }

    /// Sorted by name.
    public func definitions(ofKind kind: String) -> [ActorDefinition] { self.kinds[kind] ?? [] }

    public subscript(name: String) -> AppliedDefinition? {
        let index = self.index(of: name)
        return index < self.entries.count && self.entries[index].name == name ? self.entries[index] : nil
    }

    /// Who answers at a path: the longest literal prefix wins, then the most literals, then the first name.
    public func resolve(_ path: ActorPath) -> AppliedDefinition? {
        self.candidates[path.segmentCount].first { $0.definition?.path.matches(path) ?? false }
    }

    /// The refusal of a change that expects another `digest(around:)`.
    public static let changedMeanwhile = MeshError(
        .conflict, "another request has changed these definitions meanwhile", hint: "try again")

    /// Returns a digest of the entries that share a name or have an overlapping path with any of `definitions`.
    public func digest(around definitions: [ActorDefinition]) -> UInt64 {
        let (names, paths) = (Set(definitions.map(\.name)), definitions.map(\.path).filter { !$0.isReserved })
        var writer = WireWriter()
        for entry in self.entries
        where names.contains(entry.name) || paths.contains(where: { entry.definition?.path.overlaps($0) == true }) {
            writer.write(shortText: entry.name)
            writer.write(entry.version)
        }
        return sipHash24(writer.bytes, key: (0x6d65_7368_6e6f_6465, 3))
    }

    /// Takes over what others applied; returns the names that changed.
    @discardableResult
    public mutating func merge(_ others: [AppliedDefinition]) -> [String] {
        let changed = others.filter { self.merge($0) }.map(\.name)
        if !changed.isEmpty { self.index() }
        return changed
    }

    /// Applies definitions at `origin`, all or none.
    public mutating func apply(
        _ definitions: [ActorDefinition], origin: NodeID
    ) throws(MeshError) -> [(applied: AppliedDefinition, change: Change)] {
        var names: Set<String> = []
        for definition in definitions {
            try definition.validate()
            guard names.insert(definition.name).inserted else {
                throw MeshError(.invalidArgument, "the definition \(definition.name) appears twice")
            }
        }
        try self.checkPatterns(of: definitions, named: names)
        let fresh = definitions.count { self[$0.name] == nil }
        guard self.entries.count + fresh <= self.capacity else {
            throw MeshError(
                .invalidArgument, "the mesh keeps at most \(self.capacity) definition names, with the deleted ones",
                hint: "use the name of a deleted definition again")
        }
        var results: [(applied: AppliedDefinition, change: Change)] = []
        for definition in definitions {
            let old = self[definition.name]
            if let old, old.definition == definition {
                results.append((old, .unchanged))
                continue
            }
            let applied = AppliedDefinition(
                name: definition.name, version: try old?.nextVersion() ?? 1, origin: origin, definition: definition)
            results.append((applied, old?.definition == nil ? .created : .updated))
        }
        self.merge(results.filter { $0.change != .unchanged }.map(\.applied))
        return results
    }

    /// Two definitions of one pattern would leave to their names which of them answers.
    private func checkPatterns(of definitions: [ActorDefinition], named names: Set<String>) throws(MeshError) {
        var owners: [[String?]: String] = [:]
        for entry in self.entries {
            guard let definition = entry.definition, !names.contains(entry.name) else { continue }
            owners[definition.path.shape] = entry.name
        }
        for definition in definitions {
            guard let other = owners.updateValue(definition.name, forKey: definition.path.shape) else { continue }
            throw MeshError(
                .conflict,
                "definition \(definition.name): the path \(definition.path) belongs to the definition \(other)",
                hint: names.contains(other)
                    ? "choose another path for one of the two"
                    : "choose another path, or first 'meshnode delete \(other)'")
        }
    }

    public mutating func delete(_ name: String, origin: NodeID) throws(MeshError) -> AppliedDefinition {
        guard let old = self[name], old.definition != nil else {
            throw MeshError(.notFound, "no definition is named \(name)", hint: "`meshnode get` lists them")
        }
        let deleted = AppliedDefinition(name: name, version: try old.nextVersion(), origin: origin, definition: nil)
        self.merge([deleted])
        return deleted
    }

    @discardableResult
    private mutating func merge(_ other: AppliedDefinition) -> Bool {
        let index = self.index(of: other.name)
        if index < self.entries.count, self.entries[index].name == other.name {
            guard other.supersedes(self.entries[index]) else { return false }
            self.entries[index] = other
        } else {
            guard self.entries.count < self.capacity else { return false }
            self.entries.insert(other, at: index)
        }
        return true
    }

    /// Where `name` is or belongs.
    private func index(of name: String) -> Int {
        var low = 0
        var high = self.entries.count
        while low < high {
            let middle = (low + high) / 2
            if self.entries[middle].name < name { low = middle + 1 } else { high = middle }
        }
        return low
    }

    private mutating func index() {
        self.generation += 1
        self.kinds = [:]
        var writer = WireWriter()
        for entry in self.entries {
            writer.write(shortText: entry.name)
            writer.write(entry.version)
            writer.write(entry.origin)
            if let definition = entry.definition, case .named(let kind, _) = definition.handler {
                self.kinds[kind, default: []].append(definition)
            }
        }
        self.digest = sipHash24(writer.bytes, key: (0x6d65_7368_6e6f_6465, 2))
        // No message is routed to a definition with a reserved path.
        let routed = self.entries.filter { $0.definition?.path.isReserved == false }
        for segments in self.candidates.indices {
            self.candidates[segments] = routed.filter { $0.definition?.path.segments.count == segments }
                .sorted { $0.precedence < $1.precedence }
        }
    }
}

extension PathPattern {
    /// Whether a path matches both.
    public func overlaps(_ other: PathPattern) -> Bool {
        self.segments.count == other.segments.count
            && zip(self.segments, other.segments).allSatisfy { pair in
                if case (.literal(let left), .literal(let right)) = pair { left == right } else { true }
            }
    }
}

extension AppliedDefinition {
    /// Smaller comes first.
    fileprivate var precedence: (Int, Int, String) {
        guard let path = self.definition?.path else { return (0, 0, self.name) }
        let literals = path.segments.count { if case .literal = $0 { true } else { false } }
        return (-path.literalPrefix, -literals, self.name)
    }
}

extension ActorDefinition {
    public static let nameBytesMax = 63
    public static let sourceBytesMax = 64 << 10
    public static let mailboxLimits = 1...1_000_000
    public static let timeouts: ClosedRange<Duration> = .milliseconds(1) ... .seconds(24 * 3600)
    public static let argumentsMax = 256
    static let argumentBytesMax = 4096

    /// Throws what is wrong with it, apart from its spelling in YAML.
    public func validate() throws(MeshError) {
        func check(_ condition: Bool, _ complaint: @autoclosure () -> String) throws(MeshError) {
            guard condition else { throw MeshError(.invalidArgument, "definition \(self.name): \(complaint())") }
        }
        if self.needsExtensions, self.name.utf8.contains(UInt8(ascii: "/")) {
            try check(
                Self.isPrefixedKey(self.name),
                "the name must be 1 to \(Self.nameBytesMax) of A-Z, a-z, 0-9, _, . and -, beginning with a letter or digit"
            )
            try check(self.path.isReserved, "its path must be under /meshnode/")
        } else {
            try check(
                Self.isName(self.name),
                "the name must be 1 to \(Self.nameBytesMax) of a-z, 0-9 and -, not beginning or ending with -")
            try check(!self.path.isReserved, "paths under /meshnode/ are reserved")
        }
        try check(
            Self.mailboxLimits.contains(self.mailboxLimit),
            "the mailbox limit must be \(Self.mailboxLimits.lowerBound) to \(Self.mailboxLimits.upperBound)")
        try check(self.retry?.complaint == nil, self.retry?.complaint ?? "")
        try check(
            self.placement.prefers.count <= ActorPlacement.preferencesMax,
            "more than \(ActorPlacement.preferencesMax) preferences")
        try check(
            self.placement.prefers.allSatisfy { ActorPlacement.Preference.weights.contains($0.weight) },
            "the weight of a preference must be 1 to \(ActorPlacement.Preference.weights.upperBound)")
        try check(self.source.utf8.count <= Self.sourceBytesMax, "longer than \(Self.sourceBytesMax) bytes")
        switch self.handler {
        case .exec(let exec):
            try check(!(exec.command.first ?? "").isEmpty, "the command is empty")
            try check(Self.timeouts.contains(exec.timeout), "the timeout must be 1 ms to 24 h")
            try check(
                exec.command.count <= Self.argumentsMax && exec.environment.count <= Self.argumentsMax,
                "more than \(Self.argumentsMax) arguments or variables")
            let texts =
                exec.command + exec.environment.flatMap { [$0.key, $0.value] } + [exec.directory ?? ""]
            try check(
                texts.allSatisfy { $0.utf8.count <= Self.argumentBytesMax && !$0.utf8.contains(0) },
                "an argument has more than \(Self.argumentBytesMax) bytes or a zero byte")
            // A definition with its source fits in one frame, several times over.
            try check(
                texts.reduce(0) { $0 + $1.utf8.count } <= Self.sourceBytesMax,
                "command and environment have more than \(Self.sourceBytesMax) bytes together")
            try check(
                exec.environment.allSatisfy { !$0.key.isEmpty && !$0.key.contains("=") },
                "the name of a variable is empty or has a =")
        case .named(let kind, let spec):
            try check(Self.isDottedName(kind), "'\(kind.prefix(64))' is not the name of a kind")
            try check(spec.count <= Self.specBytesMax, "its spec has more than \(Self.specBytesMax) bytes")
        }
    }

    public static func isName(_ name: String) -> Bool {
        let bytes = Array(name.utf8)
        func isEnd(_ byte: UInt8) -> Bool {
            (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte)
                || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte)
        }
        guard let first = bytes.first, let last = bytes.last, bytes.count <= Self.nameBytesMax else { return false }
        return isEnd(first) && isEnd(last) && bytes.allSatisfy { isEnd($0) || $0 == UInt8(ascii: "-") }
    }
}

extension MeshError {
    package var isChangedMeanwhile: Bool { self.message.contains(DefinitionTable.changedMeanwhile.message) }
}
