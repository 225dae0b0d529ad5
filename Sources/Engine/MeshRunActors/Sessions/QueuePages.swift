internal import MeshAPI
internal import MeshStore

/// The back of a gate's queue, in keys of its state, so that joining it rewrites only the last page.
///
/// A stored format, like `JournalEntry`. A page is ids separated by slashes, which no id contains.
package struct QueuePages: Codable, Sendable {
    /// The numbers of the first and the last page. A page between them is missing if all its runs were canceled.
    private var first = 0
    private var last = 0
    private(set) var count = 0
    /// Tells the keys of a gate's further queues apart.
    private(set) var lane: Int?

    private enum CodingKeys: String, CodingKey { case first, last, count, lane }

    init(lane: Int? = nil) { self.lane = lane }

    func front(in turn: ActorTurn) -> String? { self.read(self.first, turn).first }

    /// Sparse pages would use up the actor's keys, so a queue counts as this long.
    func length(pageSize: Int) -> Int { max(self.count, (self.last - self.first) * pageSize) }

    func all(in turn: ActorTurn) -> [String] { (self.first...self.last).flatMap { self.read($0, turn) } }

    func endsWith(_ run: String, in turn: ActorTurn) -> Bool { self.place(of: run, in: self.last, turn) != nil }

    func appending(_ run: String, pageSize: Int, in turn: inout ActorTurn) -> QueuePages {
        var pages = self
        let page = turn.state[self.key(self.last)] ?? []
        if page.count(where: { $0 == Self.separator }) >= pageSize { pages.last += 1 }
        turn.state[self.key(pages.last)] = (pages.last == self.last ? page : []) + run.utf8 + [Self.separator]
        pages.count += 1
        return pages
    }

    /// The runs of the first page, and the other pages if there are any.
    func removingFirst(in turn: inout ActorTurn) -> (runs: [String], rest: QueuePages?) {
        let runs = self.read(self.first, turn)
        turn.state[self.key(self.first)] = nil
        var rest = self
        rest.first = self.first + 1
        rest.count = self.count - runs.count
        return (runs, rest.first > rest.last ? nil : rest)
    }

    func removing(_ run: String, in turn: inout ActorTurn) -> QueuePages? {
        // Runs are usually canceled from one of the ends.
        let numbers = (0...self.last - self.first).lazy.map { $0 % 2 == 0 ? self.first + $0 / 2 : self.last - $0 / 2 }
        guard let number = numbers.first(where: { [turn] in self.place(of: run, in: $0, turn) != nil }),
            let place = self.place(of: run, in: number, turn), var page = turn.state[self.key(number)]
        else { return self }
        page.removeSubrange(place)
        turn.state[self.key(number)] = page.isEmpty ? nil : page
        var pages = self
        pages.count -= 1
        guard pages.count > 0 else { return nil }
        while turn.state[self.key(pages.first)] == nil { pages.first += 1 }
        while turn.state[self.key(pages.last)] == nil { pages.last -= 1 }
        return pages
    }

    private static let separator = UInt8(ascii: "/")

    private func key(_ number: Int) -> String { (self.lane.map { "l\($0)" } ?? "") + "q\(number)" }

    private func read(_ number: Int, _ turn: ActorTurn) -> [String] {
        (turn.state[self.key(number)] ?? []).split(separator: Self.separator).map {
            String(decoding: $0, as: UTF8.self)
        }
    }

    /// The range of the run's id and its separator in the page.
    private func place(of run: String, in number: Int, _ turn: ActorTurn) -> Range<Int>? {
        let id = (turn.state[self.key(number)] ?? []).split(separator: Self.separator).first {
            $0.elementsEqual(run.utf8)
        }
        return id.map { $0.startIndex..<$0.endIndex + 1 }
    }
}
