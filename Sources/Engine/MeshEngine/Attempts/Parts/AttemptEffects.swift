internal import MeshJournal
internal import MeshRuns

/// What an attempt's steps have done outside the run, before the journal shows it.
struct AttemptEffects {
    /// The attempt has taken a step that may count in the account for its parent.
    private(set) var needsAccount = false
    /// A step of the attempt may have taken effect.
    private(set) var hasEffect = false
    /// What the steps in progress have read and were refused, by their keys.
    private var networkUse: [String: NetworkUse] = [:]
    private var hasToldEarlierWrites = false

    mutating func notePossibleEffect() { self.needsAccount = true }
    mutating func noteEffect() { self.hasEffect = true }

    mutating func note(_ use: NetworkUse, at key: String) { self.networkUse[key] = use }
    mutating func takeNetworkUse(at key: String) -> NetworkUse? { self.networkUse.removeValue(forKey: key) }

    /// True for the attempt's first command, which tells the model of earlier runs' writes.
    mutating func claimWritesNotice() -> Bool { !exchange(&self.hasToldEarlierWrites, with: true) }
}
