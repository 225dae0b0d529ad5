internal import MeshAPI
package import MeshCore
package import MeshJournal
package import MeshRunActors
package import MeshRuns
package import MeshStore

/// Reads the exchanges of a session, as far as it had them when this value was made.
package struct Conversation: Sendable {
    package typealias Entry = (position: Int, exchange: Exchange)

    package let gate: GateActor.Record
    private let path: ActorPath
    private let actors: ActorClient

    package init(at path: ActorPath, gate: GateActor.Record, using actors: ActorClient) {
        self.path = path
        self.gate = gate
        self.actors = actors
    }

    package init(at path: ActorPath, using actors: ActorClient) async throws {
        let gate = try await actors.call(path, GateActor.Command.read(from: nil), as: GateActor.Record.self).answer
        self.init(at: path, gate: gate, using: actors)
    }

    package var count: Int { self.gate.conversation.count }

    /// The position of the first of the last `count` exchanges before `end`.
    package func start(ofLast count: Int, before end: Int) -> Int {
        var position = min(end, self.count)
        var left = count
        for gap in (self.gate.gaps ?? []).reversed() where gap.from < position {
            guard left > position - gap.to else { break }
            left -= max(0, position - gap.to)
            position = gap.from
        }
        return max(0, position - left)
    }

    /// The exchanges in a range, without their bodies. Stops early, at `end`, once they have `bytesMax`.
    package func entries(in range: Range<Int>, bytesMax: Int = .max) async throws -> (entries: [Entry], end: Int) {
        var entries = [Entry]()
        var position = range.lowerBound
        var bytes = 0
        var page: ArraySlice<[UInt8]> = []
        while position < min(range.upperBound, self.count), bytes < bytesMax {
            // A segment may not have emptied its part of a gap yet.
            if let gap = self.gate.gaps?.first(where: { $0.from <= position && position < $0.to }) {
                page = page.dropFirst(gap.to - position)
                position = gap.to
                continue
            }
            if page.isEmpty {
                page = try await self.actors.page(of: self.gate.conversation, at: self.path, from: position)[...]
            }
            // The session was deleted meanwhile.
            guard let entry = page.popFirst() else { break }
            let exchange = try Exchange(entry: entry, at: position)
            if !exchange.messages.isEmpty || exchange.body != nil { entries.append((position, exchange)) }
            bytes += entry.count + (exchange.body?.size ?? 0)
            position += 1
        }
        return (entries, position)
    }

    /// The exchange with all of its messages, or with at least its questions and answers.
    package func load(_ entry: Entry, withWork: Bool = true) async throws -> Exchange {
        var exchange = entry.exchange
        guard let body = exchange.body, withWork || exchange.messages.isEmpty else { return exchange }
        let bytes = try await self.actors.read(StoredBytes(blob: body))
        exchange.messages = try JSON.decode([ExchangeMessage].self, from: bytes).numbered(in: entry.position)
        return exchange
    }

    package func exchanges(in range: Range<Int>) async throws -> [Exchange] {
        var exchanges: [Exchange] = []
        for entry in try await self.entries(in: range).entries { exchanges.append(try await self.load(entry)) }
        return exchanges
    }
}

extension ActorClient {
    /// The messages of a range of a session's exchanges.
    package func conversation(at path: ActorPath, _ range: Range<Int>) async throws -> [ChatMessage] {
        try await Conversation(at: path, using: self).exchanges(in: range).flatMap(\.messages).map(\.chat)
    }
}
