package import MeshCore
internal import MeshJournal
internal import MeshStore

// A session's entries keep their positions, since runs refer to them. What is removed leaves a gap.
extension GateActor.Record {
    /// Positions whose entries were emptied. A stored format, like `JournalEntry`.
    package struct Gap: Codable, Sendable {
        package var from: Int
        package var to: Int
        /// When it was rewound. Nil if a retry has replaced the entry.
        var rewound: UInt64?

        private enum CodingKeys: String, CodingKey { case from, to, rewound }
    }

    /// The entries of older gaps are empty by now, and are skipped when they are read.
    private static let gapsMax = 256

    package var exchangeCount: Int { (self.gaps ?? []).reduce(self.conversation.count) { $0 - ($1.to - $1.from) } }

    /// Whether a rewind has removed the place of a run that saw `history` exchanges.
    package func hasRewound(runCreated created: UInt64, history: Int) -> Bool {
        (self.gaps ?? []).contains { gap in
            guard let time = gap.rewound, history >= gap.from else { return false }
            return history < gap.to || history == gap.to && created < time
        }
    }

    /// The fewest exchanges that a run can have seen whose exchange stands at this position, or was replaced by it.
    package func history(ofRunsAt position: Int) -> Int {
        (self.gaps ?? []).reversed().reduce(position) { $1.to == $0 ? $1.from : $0 }
    }

    func updateCopy(in turn: inout ActorTurn) {
        guard self.isCopied == true, let session = SessionPath(turn.path) else { return }
        turn.tell(session.copy, SessionChange(of: turn.path, owner: self.owner))
    }

    mutating func add(_ entry: [UInt8], _ change: EntryChange?, attached: Blob?, in turn: inout ActorTurn) {
        if let position = change?.replaces, position == self.conversation.count - 1 {
            self.empty(from: position, releasing: change?.releases, rewound: nil, in: &turn)
        }
        // A rewind to the start may have left only its note.
        if self.exchangeCount == 0 || self.opening == nil && self.gaps?.first?.from == 0 {
            self.opening = change?.opening
        }
        self.conversation.append(entry, blob: change?.body, attached: attached, in: &turn)
    }

    /// Throws if a run holds the session, or if it no longer has `count` entries.
    package func checkIsIdle(with count: Int) throws(MeshError) {
        if let run = self.running.first { throw .sessionHasOpenRun(run) }
        guard count == self.conversation.count else { throw .sessionHasChanged }
    }

    /// Empties the entries from `position`. The turn's entry, if it has one, follows the gap. False for a repeat.
    mutating func rewind(from position: Int, of count: Int, _ change: EntryChange, in turn: inout ActorTurn)
        throws(MeshError) -> Bool
    {
        let isRepeat = self.gaps?.contains { $0.rewound != nil && $0.from <= position && $0.to == count } == true
        guard !isRepeat else { return false }
        try self.checkIsIdle(with: count)
        guard 0..<count ~= position else { throw .sessionHasChanged }
        self.empty(from: position, releasing: change.releases, rewound: turn.now, in: &turn)
        if self.exchangeCount == 0 { self.opening = nil }
        if let entry = turn.entries.first { self.add(entry, change, attached: nil, in: &turn) }
        return true
    }

    /// Gives a position the turn's entry. Returns false unless `run` holds the session and the position exists.
    mutating func replace(_ position: Int, for run: String, _ change: EntryChange, in turn: inout ActorTurn) -> Bool {
        guard self.running.contains(run), let entry = turn.entries.first, 0..<self.conversation.count ~= position
        else { return false }
        self.conversation.replace(
            position..<position + 1, with: entry, blob: change.body, releasing: change.releases ?? [], in: &turn)
        if position == self.conversation.count - self.exchangeCount { self.opening = self.opening ?? change.opening }
        return true
    }

    private mutating func empty(from position: Int, releasing: [String]?, rewound: UInt64?, in turn: inout ActorTurn) {
        var gap = Gap(from: position, to: self.conversation.count, rewound: rewound)
        self.conversation.replace(gap.from..<gap.to, with: Array("[]".utf8), releasing: releasing ?? [], in: &turn)
        var gaps = self.gaps ?? []
        // A retry has the history of the run that it has replaced, so a rewind also takes in the gap before it.
        while rewound != nil, let last = gaps.last, last.to >= gap.from {
            gap.from = min(gap.from, last.from)
            gaps.removeLast()
        }
        self.gaps = (gaps + [gap]).suffix(Self.gapsMax)
    }
}

extension MeshError {
    fileprivate static var sessionHasChanged: MeshError {
        MeshError(.conflict, "the session has changed meanwhile", hint: "read it again")
    }

    package static func sessionHasOpenRun(_ run: String) -> MeshError {
        MeshError(
            .conflict, "run \(run) of this session has not ended",
            hint: "wait for it, or cancel it: 'meshnode runs cancel \(run)'")
    }
}
