/// What a run's key `r/ID` says of its size. A stored format: the three fields between spaces.
package struct RunSize {
    /// The record, the keys of the index and the timer of an ordinary run.
    private static let overheadBytes = 2_000

    package var agent: String
    package var namespace: String?
    var journalBytes: Int

    package var bytes: Int { self.journalBytes + Self.overheadBytes }
    var stored: [UInt8] { Array("\(self.journalBytes) \(self.agent) \(self.namespace ?? "")".utf8) }
}

extension RunSize {
    /// Nil for a run that is open and small, or that has no `RunSummary`.
    package init?(stored: [UInt8]) {
        let fields = stored.split(separator: 0x20).map { String(decoding: $0, as: UTF8.self) }
        guard fields.count >= 2, let bytes = Int(fields[0]) else { return nil }
        self.init(agent: fields[1], namespace: fields.dropFirst(2).first, journalBytes: bytes)
    }
}
