package import MeshAPI
package import MeshCore
internal import MeshRuns
package import MeshStore

/// Owns the packs of one session, or of a run without a session and of its forks, and frees those that nobody holds.
///
/// A holder is a run, or a session. It says what it holds in the turn that stores a snapshot, so a crash leaks nothing.
/// Holders are numbered as they come, and a pack has only the first and the last number that have held it. It is kept
/// while any holder between those remains, which errs on the safe side and takes constant room.
///
/// A base has a store too. Another store only borrows its packs, and is one holder there while it has any of them.
package struct SnapshotActor: CommandActor {
    package enum Command: Codable, Sendable {
        /// With `replaces`, the holder first gives up what it has held.
        case hold(holder: String, packs: [String], replaces: Bool? = nil)
        case release(holder: String)
        case sweep
        /// Answers whether it owns all of these.
        case has([String])
        /// Answers how many it owns.
        case count
        /// Keeps packs of a base until the `hold` of this holder arrives, but at most for an hour.
        case lease(holder: String, packs: [String])
    }

    /// These are stored formats, like `JournalEntry`. Holders and packs are in pages, by two hexadecimal digits.
    private struct Totals: Codable {
        var lastHolder = 0
        var packs = 0
        /// How many of them it has borrowed from each store.
        var borrowed: [String: Int]?

        private enum CodingKeys: String, CodingKey { case lastHolder, packs, borrowed }
    }
    private typealias Holders = [String: Int]
    private typealias Packs = [String: ClosedRange<Int>]

    /// Well below what the actor's state can take.
    package static let packsMax = 100_000
    private static let holdersMax = 100_000
    fileprivate static let leasePrefix = "lease-"
    private static let leaseMilliseconds: UInt64 = 3_600_000
    /// The most claims or releases in one turn.
    fileprivate static let batchMax = 900
    private static let totalsKey = "totals"
    private static let holderPrefix = "h"
    private static let packPrefix = "p"

    package init() {}

    package func isRead(_ command: Command) -> Bool {
        switch command {
        case .has, .count: true
        case .hold, .release, .sweep, .lease: false
        }
    }

    package func demand(of command: Command) -> MessageDemand { .nothing }

    package func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        var totals = try turn.load(Self.totalsKey) ?? Totals()
        turn.reply(true)
        switch command {
        case .count: return turn.reply(totals.packs)
        case .has(let ids):
            for (key, ids) in Self.pages(of: ids) {
                let packs: Packs = try turn.load(key) ?? [:]
                if ids.contains(where: { packs[$0] == nil }) { return turn.reply(false) }
            }
            return
        case .lease(let holder, let ids): try self.lease(ids, to: holder, &totals, in: &turn)
        case .release(let holder):
            if holder.hasPrefix(Self.leasePrefix), turn.postponeAfterJump(holder, command) { return }
            return try self.release(holder, in: &turn)
        case .sweep: try self.sweep(&totals, in: &turn)
        case .hold(let holder, let ids, let replaces):
            if replaces == true { try self.release(holder, in: &turn) }
            try self.hold(ids, for: holder, &totals, in: &turn)
            _ = try self.remove(Self.leasePrefix + holder, in: &turn)
        }
        if turn.state.keys(prefix: Self.holderPrefix).isEmpty, totals.packs == 0 { return turn.removeState() }
        turn.store(totals, as: Self.totalsKey)
    }

    private static func pages(of ids: [String]) -> [(key: String, value: [String])] {
        Dictionary(grouping: ids) { Self.packPrefix + $0.prefix(2) }.sorted { $0.key < $1.key }
    }

    private static func page(ofHolder holder: String) -> String { Self.holderPrefix + digest(holder).prefix(2) }

    private func hold(_ ids: [String], for holder: String, _ totals: inout Totals, in turn: inout ActorTurn)
        throws(MeshError)
    {
        var holders: Holders = try turn.load(Self.page(ofHolder: holder)) ?? [:]
        if holders[holder] == nil { totals.lastHolder += 1 }
        let number = holders[holder] ?? totals.lastHolder
        holders[holder] = number
        turn.store(holders, as: Self.page(ofHolder: holder))
        var new: [String] = []
        for (key, ids) in Self.pages(of: ids) {
            var packs: Packs = try turn.load(key) ?? [:]
            for id in ids {
                if packs[id] == nil { new.append(id) }
                let known = packs[id] ?? number...number
                packs[id] = min(known.lowerBound, number)...max(known.upperBound, number)
            }
            turn.store(packs, as: key)
        }
        self.acquire(new, &totals, in: &turn)
    }

    /// Claims its own packs, and borrows the others.
    private func acquire(_ ids: [String], _ totals: inout Totals, in turn: inout ActorTurn) {
        totals.packs += ids.count
        let store = turn.storeID
        let owners = Dictionary(grouping: ids) { Piece.lender(ofPack: $0) ?? store }
        for id in owners[store] ?? [] { turn.claim(Piece.blob(ofPack: id)) }
        for (lender, ids) in owners.sorted(by: { $0.key < $1.key }) where lender != store {
            totals.borrowed = (totals.borrowed ?? [:]).merging([lender: ids.count], uniquingKeysWith: +)
            turn.hold(ids, in: lender, as: store)
            if planted(.unheldBase) { turn.release(store, in: lender) }
        }
    }

    private func giveUp(_ id: String, _ totals: inout Totals, in turn: inout ActorTurn) {
        let store = turn.storeID
        guard let lender = Piece.lender(ofPack: id), lender != store else {
            return turn.release(Piece.blob(ofPack: id))
        }
        let left = (totals.borrowed?[lender] ?? 1) - 1
        totals.borrowed?[lender] = left > 0 ? left : nil
        if left == 0 { turn.release(store, in: lender) }
    }

    private func lease(_ ids: [String], to holder: String, _ totals: inout Totals, in turn: inout ActorTurn)
        throws(MeshError)
    {
        let neighbors: Holders = try turn.load(Self.page(ofHolder: holder)) ?? [:]
        guard neighbors[holder] != nil || neighbors.count < Self.holdersMax / 256 else {
            throw MeshError(
                .tooLarge, "about \(Self.holdersMax) workspaces already use this base",
                hint: "delete old sessions and runs, or delete the base and put it again")
        }
        let lease = Self.leasePrefix + holder
        try self.hold(ids, for: lease, &totals, in: &turn)
        turn.setTimer(lease, after: Self.leaseMilliseconds, Command.release(holder: lease))
    }

    private func release(_ holder: String, in turn: inout ActorTurn) throws(MeshError) {
        if try self.remove(holder, in: &turn) { turn.setTimer("sweep", after: 200, Command.sweep) }
    }

    /// False if it was no holder.
    private func remove(_ holder: String, in turn: inout ActorTurn) throws(MeshError) -> Bool {
        let key = Self.page(ofHolder: holder)
        guard var holders: Holders = try turn.load(key), holders.removeValue(forKey: holder) != nil else {
            return false
        }
        turn.state[key] = holders.isEmpty ? nil : JSON.encode(holders)
        if holder.hasPrefix(Self.leasePrefix) { turn.cancelTimer(holder) }
        return true
    }

    private func sweep(_ totals: inout Totals, in turn: inout ActorTurn) throws(MeshError) {
        var numbers: [Int] = []
        for key in turn.state.keys(prefix: Self.holderPrefix) {
            numbers += (try turn.load(key, as: Holders.self) ?? [:]).values
        }
        numbers.sort()
        func isHeld(_ range: ClosedRange<Int>) -> Bool {
            var low = 0
            var high = numbers.count
            while low < high {
                let middle = (low + high) / 2
                if numbers[middle] < range.lowerBound { low = middle + 1 } else { high = middle }
            }
            return low < numbers.count && range.contains(numbers[low])
        }
        var left = Self.batchMax
        for key in turn.state.keys(prefix: Self.packPrefix) where left > 0 {
            var packs: Packs = try turn.load(key) ?? [:]
            let unheld = packs.filter { !isHeld($0.value) }.keys.sorted().prefix(left)
            guard !unheld.isEmpty else { continue }
            for id in unheld {
                packs[id] = nil
                self.giveUp(id, &totals, in: &turn)
            }
            left -= unheld.count
            totals.packs -= unheld.count
            turn.state[key] = packs.isEmpty ? nil : JSON.encode(packs)
        }
        if left == 0 { turn.setTimer("sweep", after: 1, Command.sweep) }
    }
}

extension ActorTurn {
    fileprivate var storeID: String { String(self.path.segments.last ?? "") }

    /// With `replaces`, the holder keeps nothing else.
    package mutating func hold(_ packs: [String], in store: String, as holder: String, replaces: Bool = false) {
        if packs.isEmpty, replaces { return self.release(holder, in: store) }
        // Between two messages of a replacement, another holder keeps all of them.
        let interim = replaces && packs.count > SnapshotActor.batchMax ? holder + "/next" : nil
        if let interim { self.hold(packs, in: store, as: interim) }
        defer { if let interim { self.release(interim, in: store) } }
        for start in stride(from: 0, to: packs.count, by: SnapshotActor.batchMax) {
            let command = SnapshotActor.Command.hold(
                holder: holder, packs: Array(packs[start...].prefix(SnapshotActor.batchMax)),
                replaces: replaces && start == 0 ? true : nil)
            self.tell(SystemPath.snapshots(store), command)
        }
    }

    package mutating func release(_ holder: String, in store: String) {
        self.tell(SystemPath.snapshots(store), SnapshotActor.Command.release(holder: holder))
    }
}

extension ActorClient {
    package func keeps(_ packs: [String], in store: String) async throws -> Bool {
        try await self.call(SystemPath.snapshots(store), SnapshotActor.Command.has(packs), as: Bool.self).answer
    }

    /// Keeps the packs that these files have of a base's store, even if the base is deleted before the holder has them.
    package func lease(_ files: Manifest, in store: String, to holder: String) async throws {
        let packs = files.packs.filter { Piece.lender(ofPack: $0) == store }.sorted()
        guard !packs.isEmpty else { return }
        let command = SnapshotActor.Command.lease(holder: holder, packs: packs)
        _ = try await self.call(SystemPath.snapshots(store), command, as: Bool.self)
    }

    /// Ends a lease that no hold will follow, sooner than its expiry would.
    package func endLease(in store: String, to holder: String) {
        let command = SnapshotActor.Command.release(holder: SnapshotActor.leasePrefix + holder)
        Task { try? await self.call(SystemPath.snapshots(store), command, as: Bool.self) }
    }

    /// Nil if its list of files is gone. It may be so new that its store has not heard of it.
    package func manifest(ifStored snapshot: Snapshot) async throws -> Manifest? {
        do { return try await Manifest(loading: snapshot, using: self) } catch let error as MeshError
            where error.code == .notFound
        {
            return nil
        }
    }

    /// Nil unless all of the snapshot is still kept.
    package func manifest(ifKept snapshot: Snapshot) async throws -> Manifest? {
        guard let manifest = try await self.manifest(ifStored: snapshot) else { return nil }
        return try await self.keeps(Array(manifest.packs), in: snapshot.store) ? manifest : nil
    }
}
