/// The column families of the database, in the order in which it is opened. Names are on disk, raw values in the journal.
enum Family: UInt8, CaseIterable, Sendable {
    /// Names and small blobs of the node: what the port `Storage` reads and writes.
    case node
    /// Group and field: what is known of each replica of this node beside its log and its state.
    case replicas
    /// Group and index: the entries of all logs.
    case groupLog
    /// Group and key: the applied states.
    case groupState

    var name: String { "\(self)" }

    /// The tables that grow with the data.
    static let ofGroups = [Family.groupLog, .groupState]

    /// What databases of older formats have besides.
    static let former: Set<String> = ["mailboxes", "messages", "state", "idempotency", "outcomes", "deadLetters"]
}
