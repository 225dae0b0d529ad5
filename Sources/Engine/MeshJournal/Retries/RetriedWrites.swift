internal import MeshRuns

/// The network writes that a retry must not send again, and that its model may not know.
package struct RetriedWrites {
    /// The steps that have written: they are not copied, or the answer that asked for them is not.
    package let forgotten: [RunHistory.Step]
    /// For `Lineage.begun`: the commands that have written, and that no copy is sure to answer for.
    let marks: [String]

    init(kept: [RunHistory.Step], unkept: [RunHistory.Step], undone: UndoneSteps, isFork: Bool) {
        let askedAgain = Set(unkept.map(\.start.key))
        let copies = kept.filter(\.hasWritten)
        self.forgotten =
            copies.filter { askedAgain.contains($0.start.call?.step ?? "") }
            + unkept.filter { $0.hasWritten && !undone.contains($0) }
        let guarded = (isFork ? [] : self.forgotten).map { Lineage.marks(ofWriting: $0.start) }
        self.marks =
            copies.filter { $0.start.copy == .optional }.map { Lineage.marks(ofWriting: $0.start).place }
            + guarded.map(\.place) + guarded.map(\.command)
    }
}

extension RetryPlan {
    package var writes: RetriedWrites {
        RetriedWrites(kept: self.kept, unkept: self.unkept + self.forgotten, undone: self.undone, isFork: self.isFork)
    }
}
