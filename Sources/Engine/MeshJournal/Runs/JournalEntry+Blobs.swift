internal import MeshAPI
package import MeshStore

extension JournalEntry {
    /// The actor that holds the entry owns it.
    package var blob: Blob? {
        switch self {
        case .accepted(_, _, let blob): blob
        case .ended(let end): end.blob
        case .earlier(let row): row.end?.blob
        case .finished(let end): end.blob
        default: nil
        }
    }

    /// The files of a step, which that actor owns too.
    package var attached: Blob? { self.stepEnd?.findings?.attachments?.blob }

    /// The end of one of the run's steps, or of a step in its table.
    package var stepEnd: StepEnd? {
        switch self {
        case .ended(let end): end
        case .earlier(let row): row.end
        default: nil
        }
    }
}

extension RunRequest {
    /// Those that its run will own.
    package var blobs: [Blob] { [self.attachments?.blob, self.large?.blob].compactMap(\.self) }

    /// A caller that repeats its request has stored the input and the files once more. A repeated command has not.
    ///
    /// - Parameter accepted: the first entry of the run's journal, unless that has moved to a segment.
    package func spareBlobs(beside record: RunRecord, accepted: [UInt8]?) -> [Blob] {
        guard !self.blobs.isEmpty else { return [] }
        let entry = accepted.flatMap { try? JSON.decode(JournalEntry.self, from: $0) }
        let owned = [record.attachments?.blob, entry == nil ? self.large?.blob : entry?.blob]
        return self.blobs.filter { !owned.contains($0) }
    }
}
