internal import Synchronization

/// The lists of files that this node has used lately, and the buckets of all that are still in use.
enum ManifestCache {
    private struct Known: Sendable {
        weak var bucket: Manifest.Bucket?
    }

    private struct State {
        /// The one that was used last is at the end.
        var recent: [Manifest.Content] = []
        var buckets: [Piece: Known] = [:]
        /// The entries that have come since `recent` was last cut down to `keptMin`.
        var added = 0
    }

    private static let recentMax = 256
    private static let keptMin = 4
    private static let addedMax = 200_000
    private static let state = Mutex(State())

    static func content(at root: Piece) -> Manifest.Content? {
        Self.state.withLock { state in
            guard let index = state.recent.lastIndex(where: { $0.root == root }) else { return nil }
            state.recent.append(state.recent.remove(at: index))
            return state.recent.last
        }
    }

    static func bucket(at piece: Piece) -> Manifest.Bucket? { Self.state.withLock { $0.buckets[piece]?.bucket } }

    static func add(_ content: Manifest.Content) {
        // Freeing a large list takes long, so that happens outside the lock.
        _ = Self.state.withLock { state -> [Manifest.Content] in
            let earlier = state.recent
            if state.added > Self.addedMax {
                state.recent = state.recent.suffix(Self.keptMin)
                state.buckets = state.buckets.filter { $0.value.bucket != nil }
                state.added = 0
            }
            state.recent = state.recent.suffix(Self.recentMax - 1) + [content]
            for bucket in content.buckets.values where state.buckets[bucket.piece]?.bucket == nil {
                state.buckets[bucket.piece] = Known(bucket: bucket)
                state.added += bucket.entries.count
            }
            return earlier
        }
    }
}
