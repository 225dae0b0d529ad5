internal import MeshAPI
package import MeshCore
package import MeshJournal
package import MeshStore

/// The root of the slot index, which lists the runs whose record has a `slot` and no `order`. It knows which pages
/// still have runs. A new run is listed by `RunIndex` instead.
///
/// A run keeps its own entry up to date in the `IndexPageActor` of its slot.
package struct IndexActor: CommandActor {
    package init() {}
    package enum Command: Codable, Sendable {
        /// Gives a run the next slot. Nothing sends it, but a stored mailbox may hold it.
        case add(run: String)
        case pageEmptied(Int)
        /// Answers the numbers of the pages up to this one, newest first.
        case read(through: Int?)
    }

    package static let path = SystemPath.index("runs")
    package static let slotsPerPage = 256
    /// One listing looks at no more pages than this.
    package static let pagesPerRead = 64

    package func isRead(_ command: Command) -> Bool { if case .read = command { true } else { false } }

    package func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        switch command {
        case .add(let run):
            guard SystemPath.isSegment(run) else { return }
            let slot = try turn.load("next") ?? 0
            if slot % Self.slotsPerPage == 0 {
                turn.store(try self.pages(turn) + [slot / Self.slotsPerPage], as: "pages")
            }
            turn.store(slot + 1, as: "next")
            turn.tell(SystemPath.run(run), RunActor.Command.indexed(slot: slot))
        case .pageEmptied(let page): turn.store(try self.pages(turn).filter { $0 != page }, as: "pages")
        case .read(let last):
            turn.reply(Array(try self.pages(turn).filter { $0 <= last ?? .max }.suffix(Self.pagesPerRead).reversed()))
        }
    }

    private func pages(_ turn: ActorTurn) throws(MeshError) -> [Int] { try turn.load("pages") ?? [] }
}

/// Holds the entries of `IndexActor.slotsPerPage` consecutive slots.
package struct IndexPageActor: CommandActor {
    package init() {}
    package enum Command: Codable, Sendable {
        /// Nil removes the entry for good.
        case put(slot: Int, entry: IndexEntry?)
        /// Answers the `Match`es below a slot, newest first.
        case read(before: Int?, filter: RunFilter)
    }

    package struct Match: Codable, Sendable {
        package var slot: Int
        package var run: String
    }

    package func isRead(_ command: Command) -> Bool { if case .read = command { true } else { false } }

    package func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        switch command {
        case .put(let slot, let entry?): turn.store(entry, as: "s\(slot)")
        case .put(let slot, nil):
            turn.state["s\(slot)"] = nil
            let removed = (try turn.load("removed") ?? 0) + 1
            guard removed >= IndexActor.slotsPerPage else { return turn.store(removed, as: "removed") }
            turn.removeState()
            turn.tell(IndexActor.path, IndexActor.Command.pageEmptied(slot / IndexActor.slotsPerPage))
        case .read(let before, let filter):
            var matches: [Match] = []
            for slot in turn.state.keys(prefix: "s").compactMap({ Int($0.dropFirst()) }).sorted(by: >)
            where slot < before ?? .max {
                guard let entry: IndexEntry = try turn.load("s\(slot)"), filter.mayMatch(entry) else { continue }
                matches.append(Match(slot: slot, run: entry.run))
            }
            turn.reply(matches)
        }
    }
}

extension ActorTurn {
    mutating func updateIndex(_ slot: Int, _ entry: IndexEntry?) {
        self.tell(
            SystemPath.indexPage(String(slot / IndexActor.slotsPerPage)),
            IndexPageActor.Command.put(slot: slot, entry: entry))
    }
}
