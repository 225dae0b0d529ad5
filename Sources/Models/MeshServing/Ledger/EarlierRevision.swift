/// A worker's replaced definition, from which the mesh can start its old code again. It is a part of the `Ledger`.
struct EarlierRevision: Codable, Hashable, Sendable {
    static let countMax = 32
    static let definitionBytesMax = 8 << 10

    var key: String
    var revision: String
    /// As JSON. Nil if it is too large.
    var definition: String?
    /// What it has served, and the current definition does not.
    var code: Set<AgentCode> = []
    /// The part of `code` that its command no longer starts, because the files have changed.
    var lost: Set<AgentCode> = []
    /// Which open runs have no replica, and why.
    var problem: String?

    /// Runs of this code wait for a replica, instead of replaying on the new code.
    var awaited: Set<AgentCode> {
        self.problem == nil && self.definition != nil ? self.code.subtracting(self.lost) : []
    }

    private enum CodingKeys: String, CodingKey { case key, revision, definition, code, lost, problem }
}
