internal import MeshAPI
public import MeshRuns

/// Which runs to list. A field that is nil matches every run.
public struct RunFilter: Codable, Equatable, Sendable {
    public var agent: String?
    public var session: String?
    public var status: RunStatus?
    public var owner: String?
    public var labels: [String: String]?
    public var version: String?
    public var user: String?
    /// A run's id, or `noParent`.
    public var parent: String?
    /// The path of the actor that has started it, in its canonical spelling.
    public var actor: String?
    /// The parent's `RunRecord.hasChildList`.
    package var hasChildList: Bool?
    package var namespace: String?
    /// The range of a run's time of creation, in milliseconds since 1970. `until` is the first time that does not
    /// match.
    public var since: UInt64?
    public var until: UInt64?
    public var isStalled: Bool?
    public var isOpen: Bool?
    /// Whether it belongs to an evaluation or a draft.
    public var isTrial: Bool?
    /// All of them occur in its input, its output or its error, in any case.
    public var words: [String]?

    public static let noParent = "none"
    private static let trialTerms = ["eval", Trial.draft].flatMap {
        IndexEntry.terms(labels: [Trial.label: $0], user: nil, namespace: nil)
    }

    public init(agent: String? = nil, session: String? = nil, status: RunStatus? = nil) {
        self.agent = agent
        self.session = session
        self.status = status
    }

    package var terms: [String] {
        (self.actor.map { [IndexEntry.term(ofActor: $0)] } ?? [])
            + IndexEntry.terms(labels: self.labels, user: self.user, namespace: self.namespace)
    }

    /// The filter of the slot index. An open entry may have any status, since that index lags behind its runs.
    package func mayMatch(_ entry: IndexEntry) -> Bool {
        entry.agent == self.agent ?? entry.agent && entry.session == self.session ?? entry.session
            && (self.owner == nil || entry.owner == self.owner)
            && (entry.end == nil || entry.end == self.status ?? entry.end && self.isOpen != true)
    }

    /// Apart from the time, the words, and a parent that the entry does not name.
    package func matches(_ entry: IndexEntry, terms: [String]) -> Bool {
        let status = entry.end ?? entry.status ?? .running
        let isOpen = entry.end == nil
        let isStalled = entry.isStalled == true
        guard self.mayMatch(entry), status == self.status ?? status, isOpen == self.isOpen ?? isOpen else {
            return false
        }
        if let isTrial = self.isTrial, isTrial != (entry.terms ?? []).contains(where: Self.trialTerms.contains) {
            return false
        }
        return entry.version == self.version ?? entry.version && isStalled == self.isStalled ?? isStalled
            && (self.parent == nil || entry.parent == nil || entry.parent == self.parent)
            && terms.allSatisfy((entry.terms ?? []).contains)
    }

    package func matches(_ run: RunHistory) -> Bool {
        guard self.matches(run.record.indexEntry(of: run.id), terms: self.terms) else { return false }
        // `RunIndex` has applied the times, with a clock that may differ from the creator's.
        if run.record.order == nil, run.record.created < self.since ?? 0 || run.record.created >= self.until ?? .max {
            return false
        }
        guard let words = self.words else { return true }
        guard run.record.tags?.isUnstored != true else { return false }
        // A search that matched a hidden secret would tell it, one character after the other.
        let values = [
            run.record.redactor.redact(run.input), run.output ?? .null,
            run.end?.error.map { [.string($0.code), .string($0.message)] } ?? .null,
        ]
        let text = Self.text(of: .array(values))
        return words.allSatisfy { text.mentions($0.lowercased()) }
    }

    /// What a search looks at.
    static func text(of value: JSONValue) -> String { self.texts(in: value).joined(separator: "\n").lowercased() }

    private static func texts(in value: JSONValue) -> [String] {
        switch value {
        case .null: []
        case .array(let elements): elements.flatMap(Self.texts)
        case .object(let members): members.flatMap { [$0.key] + Self.texts(in: $0.value) }
        default: [value.text]
        }
    }
}
