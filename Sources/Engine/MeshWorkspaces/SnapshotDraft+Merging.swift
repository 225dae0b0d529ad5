extension SnapshotDraft {
    /// A path that both sides have changed.
    package struct Conflict: Sendable {
        package var path: WorkPath
        /// Where the other side's version is. Nil if that side has deleted the path, or if no name for it was short enough.
        package var beside: WorkPath?
    }

    /// Applies what `other` has changed since `ancestor`. Where this draft has changed a path too, its version stays, and
    /// the other one gets a name that ends with `.from-` and the label. The draft must have no unsaved change.
    package func merge(_ other: Manifest, since ancestor: Manifest, label: String) -> [Conflict] {
        if self.base.snapshot.scratch == ancestor.snapshot.scratch { self.setScratch(other.snapshot.scratch) }
        let ours = self.base
        // The directories in which this side has put something.
        let occupied = WorkPath.directories(
            above: ours.changes(since: ancestor).filter { ours[$0] != nil && !FileEntry.isSame(ours[$0], ancestor[$0]) }
        )
        var conflicts: [Conflict] = []
        var moved: [WorkPath: WorkPath?] = [:]
        func move(_ path: WorkPath) -> WorkPath? {
            if let known = moved[path] { return known }
            let stem = String(decoding: path.name.utf8.prefix(160), as: UTF8.self) + ".from-" + label
            let names = (1...).lazy.map { WorkPath($0 == 1 ? stem : "\(stem)-\($0)")?.below(path.parent) }
            let free = names.first { $0.map { self[$0] == nil && other[$0] == nil } ?? true } ?? nil
            moved[path] = .some(free)
            conflicts.append(Conflict(path: path, beside: free))
            return free
        }
        for path in other.changes(since: ancestor) {
            let old = ancestor[path]
            let new = other[path]
            let own = ours[path]
            let isUntouched = FileEntry.isSame(own, old)
            if FileEntry.isSame(new, old) || FileEntry.isSame(new, own) {
                // Only a time has changed, which a build may depend on.
                if let new, own == old { self.replace(path, with: new) }
            } else if let new {
                if let blocked = self.obstacle(above: path) {
                    if let target = move(blocked).flatMap({ path.relative(to: blocked)?.below($0) }) {
                        self.set(target, to: new)
                    }
                } else if new.isDirectory, own?.isDirectory ?? true {
                    if isUntouched { self.set(path, to: new) }
                } else if isUntouched, !occupied.contains(path) {
                    self.set(path, to: new)
                } else if let target = move(path) {
                    self.set(target, to: new)
                }
            } else if isUntouched {
                // What is in a directory has a change of its own.
                if !occupied.contains(path) { self.replace(path, with: nil) }
            } else {
                conflicts.append(Conflict(path: path, beside: nil))
            }
        }
        return conflicts
    }
}
