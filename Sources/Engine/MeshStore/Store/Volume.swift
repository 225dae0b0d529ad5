internal import MeshAPI
internal import MeshCore
internal import MeshRuns

/// Keys like those of the store, in ranges of their own, so that an actor's turn can remove them all.
package struct Volume: Sendable {
    package static let valueBytesMax = Store.Space.artifacts.valueBytesMax

    private let store: Store
    private let space: String

    /// An id is random, and is not used again after `drop`.
    package init(_ id: String, in store: Store) { (self.store, self.space) = (store, Self.space(of: id)) }

    private static func space(of id: String) -> String { "volume-" + id }

    package static func drop(_ id: String, in turn: inout ActorTurn) {
        turn.tell(RangeActor.path(of: Self.space(of: id), from: ""), RangeActor.Command.drop)
    }

    package func find(_ key: String) async throws -> StoreEntry? { try await self.store.find(key, in: self.space) }

    package func page(prefix: String, from first: String, limit: Int) async throws
        -> (entries: [StoreEntry], next: String?)
    {
        try await self.store.page(KeyFilter(prefix: prefix), in: self.space, from: first, limit: limit)
    }

    /// Stores the pieces that `next` returns, and returns the new revision. `size` is their length, if it is known.
    package func put(
        _ key: String, by writer: String, _ options: Store.WriteOptions, size: Int?,
        from next: () async throws -> [UInt8]?
    ) async throws -> Int {
        let firstSent = options.age.map { wallClock() - $0.wholeMilliseconds }
        guard size ?? 0 <= Self.valueBytesMax,
            let value = try await self.store.actors.write(upTo: size ?? Self.valueBytesMax, from: next)
        else {
            throw MeshError(
                .tooLarge, "the file has more than \(Self.valueBytesMax >> 20) MiB", hint: "split it into several files"
            )
        }
        return try await self.store.write(
            value, to: key, in: self.space, noun: "file", options, firstSent: firstSent, writer: writer)
    }

    package func delete(_ key: String, _ options: Store.WriteOptions) async throws {
        let firstSent = options.age.map { wallClock() - $0.wholeMilliseconds }
        _ = try await self.store.write(nil, to: key, in: self.space, noun: "file", options, firstSent: firstSent)
    }
}
