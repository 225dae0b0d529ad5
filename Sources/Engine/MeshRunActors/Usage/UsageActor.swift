internal import MeshAPI
package import MeshCore
package import MeshJournal
internal import MeshRuns
package import MeshStore

/// A page of the usage ledger: the sums of one day by agent, model, key and hour.
///
/// Each partition has a ledger for its own runs, whose groups are also keys of the partition: `u/DATE/PAGE/GROUP`. The
/// ledger that is named by the date alone has the usage of ephemeral runs, and may hold stored usage of any run.
///
/// A day begins with one page. A full page passes new groups on to up to 16 further pages, chosen by the group's digest.
package struct UsageActor: CommandActor {
    package init() {}
    package enum Command: Codable, Sendable {
        /// A run's message arrives once. A node may repeat its call, so it names the batch.
        case add([UsageRow], hour: Int, batch: Batch?)
        /// Answers a `Page` with the sums of the hours `from..<to`.
        case read(from: Int, to: Int, split: Split? = nil)
        case expired
    }

    package struct Batch: Codable, Hashable, Sendable {
        package var node: String
        package var id: String

        package init(node: String, id: String) {
            self.node = node
            self.id = id
        }
    }

    /// Asks for a row for each interval of a day.
    package struct Split: Codable, Sendable {
        var interval: UsageQuery.Interval
        /// Since 1970.
        var day: Int

        package init(interval: UsageQuery.Interval, day: Int) { (self.interval, self.day) = (interval, day) }
    }

    package struct Page: Codable, Sendable {
        package var rows: [UsageRow]
        /// The names of further pages.
        package var next: [String]
    }

    /// A stored format, like `JournalEntry`.
    package struct Group: Codable {
        package var names: UsageRow
        var hours: [Int: UsageRow] = [:]

        private enum CodingKeys: String, CodingKey { case names, hours }

        /// Nil if nothing was used in the hours `from..<to`.
        func sum(from: Int, to: Int) -> UsageRow? {
            var row = self.names
            for (hour, sum) in self.hours.sorted(by: { $0.key < $1.key }) where hour >= from && hour < to {
                row.add(sum)
            }
            return row.steps > 0 ? row : nil
        }

        /// The same, as one row for each interval in which something was used.
        package func sums(from: Int, to: Int, split: Split?) -> [UsageRow] {
            guard let split else { return self.sum(from: from, to: to).map { [$0] } ?? [] }
            let length = split.interval == .hour ? 1 : UsageHour.perDay
            return stride(from: 0, to: UsageHour.perDay, by: length).compactMap { start in
                var row = self.sum(from: max(from, start), to: min(to, start + length))
                row?.time = wallTime(UInt64(UsageHour.perDay * split.day + start) * UsageHour.milliseconds)
                return row
            }
        }
    }

    /// A full page stays below 512 KiB.
    static let groupsMax = 128
    package static let retentionDays: UInt64 = 365

    package func isRead(_ command: Command) -> Bool { if case .read = command { true } else { false } }

    package func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        switch command {
        case .add(let rows, let hour, let batch):
            if turn.state.isEmpty {
                turn.setTimer("expiry", after: Self.retentionDays * 86_400_000, Command.expired)
            }
            turn.reply(true)
            if let batch {
                guard try turn.load("n" + batch.node, as: String.self) != batch.id else { return }
                turn.store(batch.id, as: "n" + batch.node)
            }
            try self.add(rows, hour: hour, in: &turn)
        case .read(let from, let to, let split):
            var rows: [UsageRow] = []
            for key in turn.state.keys(prefix: "g") {
                rows += try turn.load(key, as: Group.self)?.sums(from: from, to: to, split: split) ?? []
            }
            turn.reply(Page(rows: rows, next: try turn.load("pages") ?? []))
        case .expired:
            if turn.postponeAfterJump("expiry", Command.expired) { return }
            for key in turn.state.keys(prefix: "g") { self.publish(nil, as: key, in: &turn) }
            turn.removeState()
        }
    }

    private func publish(_ group: [UInt8]?, as key: String, in turn: inout ActorTurn) {
        guard let name = turn.path.segments.last, let dot = name.firstIndex(of: ".") else { return }
        turn.write(group, toPartition: "\(IndexPrefix.usage)\(name[..<dot])/\(name[dot...])/\(key)")
    }

    private func add(_ rows: [UsageRow], hour: Int, in turn: inout ActorTurn) throws(MeshError) {
        let name = String(turn.path.segments.last ?? "")
        var passed: [String: [UsageRow]] = [:]
        for row in rows {
            let id = digest(name, String(decoding: JSON.encode(row.group), as: UTF8.self))
            let known: Group? = try turn.load("g" + id)
            guard known != nil || turn.state.keys(prefix: "g").count < Self.groupsMax else {
                passed["\(name)-\(id.prefix(1))", default: []].append(row)
                continue
            }
            var group = known ?? Group(names: row.group)
            group.hours[hour, default: UsageRow()].add(row)
            turn.store(group, as: "g" + id)
            self.publish(turn.state["g" + id], as: "g" + id, in: &turn)
        }
        guard !passed.isEmpty else { return }
        let pages: [String] = try turn.load("pages") ?? []
        turn.store(Set(pages).union(passed.keys).sorted(), as: "pages")
        for (page, rows) in passed.sorted(by: { $0.key < $1.key }) {
            turn.tell(SystemPath.usage(page), Command.add(rows, hour: hour, batch: nil))
        }
    }
}

/// An hour in UTC, the ledger's unit of time.
package struct UsageHour {
    package static let milliseconds: UInt64 = 3_600_000
    package static let perDay = 24

    /// Since 1970.
    package let number: Int

    package init(milliseconds: UInt64) { self.number = Int(milliseconds / Self.milliseconds) }

    package var ofDay: Int { self.number % Self.perDay }
    package var ledger: ActorPath { SystemPath.usage(Self.page(ofDay: self.number / Self.perDay)) }

    func ledger(in partition: Partition, of placement: Placement) -> ActorPath {
        let name = Self.page(ofDay: self.number / Self.perDay) + "."
        return SystemPath.usage(name + (placement.ending(of: SystemPath.usage(name).description, in: partition) ?? ""))
    }

    /// The first page of a day is named by its date.
    package static func page(ofDay day: Int) -> String {
        String(wallTime(UInt64(day) * UInt64(Self.perDay) * Self.milliseconds).prefix(10))
    }
}
