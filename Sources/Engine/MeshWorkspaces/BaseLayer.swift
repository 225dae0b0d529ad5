/// The large directories of a base that git ignores, which a node unpacks once for all sessions.
///
/// Tracked files stay out, since a directory of an overlay's lower layer cannot be renamed. The layer does have the
/// directories above its own.
package struct BaseLayer: Sendable {
    private struct Weight {
        var count = 0
        var bytes = 0

        func reaches(_ other: Weight) -> Bool { self.count >= other.count || self.bytes >= other.bytes }
    }

    /// A directory further down must be larger, because those above it cannot be renamed either.
    private static let weightMin = (
        top: Weight(count: 100, bytes: 1 << 20), below: Weight(count: 1_000, bytes: 32 << 20)
    )

    package let base: Manifest
    /// The ignored directories, in order.
    package let roots: [WorkPath]
    /// The entries of the base that the layer lacks.
    package private(set) var plain: Set<WorkPath> = []
    /// The bytes of its files.
    package private(set) var size = 0
    private var children: [WorkPath?: [WorkPath]] = [:]

    /// It leaves out the `excluded` paths. Nil if the base has no such directory.
    package init?(of base: Manifest, excluding excluded: Set<WorkPath>, reading reader: PackReader) async throws {
        let all = Dictionary(grouping: base.buckets.values.flatMap(\.entries.keys), by: \.parent)
        let weights = Self.weights(of: all, in: base)
        let git = GitIgnore(of: base, reading: reader)
        var roots = Set<WorkPath>()
        var pending = all[nil] ?? []
        while let path = pending.popLast() {
            let least = path.parent == nil ? Self.weightMin.top : Self.weightMin.below
            guard weights[path]?.reaches(least) == true, !excluded.contains(path) else { continue }
            if try await git.ignores(path, isDirectory: true) { roots.insert(path) } else { pending += all[path] ?? [] }
        }
        guard !roots.isEmpty else { return nil }
        self.base = base
        self.roots = roots.sorted()
        self.divide(all, at: roots, excluding: excluded)
    }

    package subscript(path: WorkPath) -> FileEntry? { self.plain.contains(path) ? nil : self.base[path] }

    /// All of its entries, in no order.
    package var paths: [WorkPath] { self.children.values.flatMap(\.self) }

    package func paths(in directory: WorkPath) -> [WorkPath] { self.children[directory] ?? [] }

    /// What is below each directory that is not empty.
    private static func weights(of children: [WorkPath?: [WorkPath]], in base: Manifest) -> [WorkPath: Weight] {
        var weights: [WorkPath: Weight] = [:]
        for directory in children.keys.compactMap(\.self).sorted(by: >) {
            var weight = Weight()
            for path in children[directory] ?? [] {
                weight.count += 1 + (weights[path]?.count ?? 0)
                weight.bytes += weights[path]?.bytes ?? base[path]?.size ?? 0
            }
            weights[directory] = weight
        }
        return weights
    }

    private mutating func divide(
        _ all: [WorkPath?: [WorkPath]], at roots: Set<WorkPath>, excluding excluded: Set<WorkPath>
    ) {
        let above = WorkPath.directories(above: roots)
        var pending: [(directory: WorkPath?, isIgnored: Bool)] = [(nil, false)]
        while let (directory, isInRoot) = pending.popLast() {
            for path in all[directory] ?? [] {
                let isIgnored = (isInRoot || roots.contains(path)) && !excluded.contains(path)
                if isIgnored || above.contains(path) {
                    self.children[directory, default: []].append(path)
                    self.size += self.base[path]?.size ?? 0
                } else {
                    self.plain.insert(path)
                }
                if all[path] != nil { pending.append((path, isIgnored)) }
            }
        }
    }
}
