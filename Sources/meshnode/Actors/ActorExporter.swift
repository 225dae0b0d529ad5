internal import MeshAPI
internal import MeshClient
internal import MeshCore

/// Prints the records of actors. Each has its number within its actor, and the last one says so.
struct ActorExporter {
    private struct Actor: Sendable {
        var path: String
        /// Nil if it has to be read in pages.
        var records: [[UInt8]]?
    }

    /// What was fetched of one partition, and is not printed yet.
    private struct Feed: Sendable {
        var actors: ArraySlice<Actor> = []
        /// All actors up to this path were fetched. Nil after the last page.
        var next: String? = ""
        var pageCount = 0
    }

    private static let requestsAtOnce = 8
    private static let attemptsMax = 5
    /// So much of an actor is held back, so that it can be read again if it changes meanwhile.
    private static let heldBytesMax = 16 << 20
    private static let outputBytes = 256 << 10

    private let node: NodeAPI
    private let output: OutputOptions
    private var lines: [UInt8] = []
    /// The actors that are not whole in the output.
    private(set) var tornCount = 0

    init(_ node: NodeAPI, _ output: OutputOptions) {
        self.node = node
        self.output = output
    }

    // MARK: Many actors

    /// Merges the pages of all partitions, in the order of paths.
    mutating func export(prefix: String) async throws {
        var feeds: [Feed]
        do {
            let (first, count) = try await Self.page(of: 0, prefix: prefix, after: "", at: self.node)
            feeds = [first] + Array(repeating: Feed(), count: max(0, count - 1))
        } catch let failure as CommandFailure where failure.code == .conflict || failure.code == .notFound {
            // During an upgrade, some leaders can only be asked about one actor at a time.
            for path in try await self.node.storedActors(prefix: prefix).map(\.path).sorted() {
                try await self.export(path)
            }
            return
        }
        while feeds.contains(where: { $0.next != nil || !$0.actors.isEmpty }) {
            try await self.refill(&feeds, prefix: prefix)
            let end = feeds.compactMap(\.next).min() ?? "\u{7F}"
            var ready: [Actor] = []
            for index in feeds.indices {
                while let actor = feeds[index].actors.first, actor.path <= end {
                    ready.append(feeds[index].actors.removeFirst())
                }
            }
            for actor in ready.sorted(by: { $0.path < $1.path }) {
                guard let records = actor.records else {
                    try await self.export(actor.path)
                    continue
                }
                try self.write(records[...], after: 0, ending: #","last":true"#)
            }
        }
    }

    /// Fetches the next page of each partition that has less than half of its last one left.
    private func refill(_ feeds: inout [Feed], prefix: String) async throws {
        let wanted = feeds.enumerated().compactMap { index, feed in
            feed.next.flatMap { feed.actors.count <= feed.pageCount / 2 ? (index, $0) : nil }
        }
        let node = self.node
        let pages = try await withThrowingTaskGroup(of: (Int, Feed).self) { group in
            var pages: [(Int, Feed)] = []
            for (place, (index, after)) in wanted.enumerated() {
                if place >= Self.requestsAtOnce, let page = try await group.next() { pages.append(page) }
                group.addTask {
                    let page = try await Self.page(of: index, prefix: prefix, after: after, at: node).feed
                    return (index, page)
                }
            }
            return try await group.reduce(into: pages) { $0.append($1) }
        }
        for (index, page) in pages {
            let actors = Array(feeds[index].actors) + page.actors
            feeds[index] = Feed(actors: actors[...], next: page.next, pageCount: page.pageCount)
        }
    }

    private static func page(
        of partition: Int, prefix: String, after: String, at node: NodeAPI
    ) async throws -> (feed: Feed, partitions: Int) {
        let parameters = query(["prefix": prefix, "partition": String(partition), "after": after])
        let json = try await node.request("GET", "/v1/export" + parameters, timeout: .seconds(60)).body
        let unreadable = CommandFailure("this version cannot read the response from \(node.address.description)")
        guard let members = jsonMembers(of: json), let list = members["actors"].map({ Array(json[$0]) }),
            let elements = jsonElements(of: list), let count = members["partitions"], let next = members["next"]
        else { throw unreadable }
        let actors = try elements.map { range in
            let element = Array(list[range])
            guard let members = jsonMembers(of: element), let path = members["path"] else { throw unreadable }
            let records = try members["records"].map { range in
                let list = Array(element[range])
                guard let records = jsonElements(of: list) else { throw unreadable }
                return records.map { Array(list[$0]) }
            }
            // A canonical path has no escapes.
            return Actor(path: String(decoding: element[path].dropFirst().dropLast(), as: UTF8.self), records: records)
        }
        let feed = Feed(
            actors: actors[...], next: try node.decode(JSONValue.self, from: Array(json[next])).string,
            pageCount: actors.count)
        return (feed, try node.decode(Int.self, from: Array(json[count])))
    }

    // MARK: One actor

    /// Reads an actor in pages. It is whole if all of them have the same version.
    mutating func export(_ path: String) async throws {
        for attempt in 1...Self.attemptsMax {
            if try await self.export(path, mayGiveUp: attempt < Self.attemptsMax) { return }
        }
    }

    /// Returns false if the actor has changed, and nothing of it was printed.
    private mutating func export(_ path: String, mayGiveUp: Bool) async throws -> Bool {
        var (held, heldBytes, written): ([[UInt8]], Int, Int) = ([], 0, 0)
        var (version, after, problem): (UInt64?, String?, String?)
        repeat {
            var page: NodeAPI.RecordPage?
            // The rows that the position lies in end with their actor.
            do { page = try await self.node.records(of: path, after: after) } catch let failure as CommandFailure
                where failure.code == .conflict && after != nil
            {}
            if after == nil { version = page?.version }
            if page == nil || page?.version != version {
                if mayGiveUp, written == 0 { return false }
                problem = "has changed while it was read"
            }
            for record in page?.records ?? [] {
                guard !record.suffix(64).reversed().starts(with: Self.unfinished.reversed()) else {
                    problem = "has an unfinished import"
                    continue
                }
                held.append(record)
                heldBytes += record.count
            }
            if heldBytes > Self.heldBytesMax, let last = held.last {
                try self.write(held.dropLast(), after: written, ending: "")
                (held, heldBytes, written) = ([last], last.count, written + held.count - 1)
            }
            after = page?.next
        } while after != nil
        try self.write(held[...], after: written, ending: #","last":true"# + (problem == nil ? "" : #","torn":true"#))
        if let problem {
            warn("\(path) \(problem), so its records are not of one moment")
            self.tornCount += 1
        }
        return true
    }

    /// The end of the record that marks an unfinished import. Any other record ends with its value or body.
    private static let unfinished = Array(#","type":"unfinished_import"}"#.utf8)

    // MARK: Output

    /// - Parameter ending: further members of the last of these records.
    private mutating func write(_ records: ArraySlice<[UInt8]>, after written: Int, ending: String) throws {
        for (place, record) in records.enumerated() {
            let start = self.lines.count
            // Appending `record.dropLast()` would copy byte by byte, through generic code.
            self.lines += record
            self.lines.removeLast()
            self.lines += #","n":\#(written + place + 1)\#(place == records.count - 1 ? ending : "")}"#.utf8
            guard self.output.format != .yaml else {
                try self.output.showNext(Array(self.lines[start...])) {}
                self.lines.removeAll(keepingCapacity: true)
                continue
            }
            self.lines.append(0x0A)
            if self.lines.count >= Self.outputBytes { self.flush() }
        }
    }

    mutating func flush() {
        printRaw(self.lines)
        self.lines.removeAll(keepingCapacity: true)
    }
}
