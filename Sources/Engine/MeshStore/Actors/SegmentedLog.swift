package import MeshAPI
package import MeshCore
internal import MeshRuns

/// An append-only list in an actor's state: a run's journal, or a session's conversation.
///
/// The owner holds the first entries itself. When it is full, later entries go to segment actors, which the owner
/// creates one after the other.
package struct SegmentedLog: Codable, Hashable {
    /// The most entries in the owner and in each segment. It is well below the limits of an actor's state.
    package static let entriesMax = 512
    package static let bytesMax = 4 << 20
    /// A reply holds at least one entry, and no entry is larger than this.
    package static let pageBytesMax = 768 << 10

    package private(set) var count = 0
    /// In the actor that takes the next entry.
    private var bytes = 0
    /// The index of each segment's first entry.
    private var segments: [Int] = []
    /// Distinguishes the segments from those of an earlier owner with the same path.
    private var name = ""

    private enum CodingKeys: String, CodingKey { case count, bytes, segments, name }

    package init() {}

    /// The actor that takes the entry owns `blob` and `attached`.
    package mutating func append(_ entry: [UInt8], blob: Blob? = nil, attached: Blob? = nil, in turn: inout ActorTurn) {
        if self.count - (self.segments.last ?? 0) >= Self.entriesMax || self.bytes + entry.count > Self.bytesMax {
            if self.name.isEmpty { self.name = digest(turn.path.description, String(turn.now)) }
            self.segments.append(self.count)
            self.bytes = 0
        }
        if let segment = self.segment(holding: self.count) {
            turn.tell(
                segment, SegmentActor.Command.put(index: self.count, blob: blob, attached: attached), entries: [entry])
        } else {
            turn.state[Self.key(self.count)] = entry
            turn.own(blob)
            turn.own(attached)
        }
        self.count += 1
        self.bytes += entry.count
    }

    /// Nil if the owner holds the entry.
    package func segment(holding index: Int) -> ActorPath? {
        self.segments.last { $0 <= index }.map { SystemPath.segment(self.name, String($0)) }
    }

    package var segmentCount: Int { self.segments.count }

    package var segmentPaths: [ActorPath] { self.segments.map { SystemPath.segment(self.name, String($0)) } }

    /// The owner removes its own entries with the rest of its state.
    package func removeSegments(in turn: inout ActorTurn) {
        for segment in self.segmentPaths { turn.tell(segment, SegmentActor.Command.remove) }
    }

    /// Gives each position of a range this entry. Their holders release the blobs with these ids, and claim `blob`.
    package func replace(
        _ range: Range<Int>, with entry: [UInt8], blob: Blob? = nil, releasing ids: [String], in turn: inout ActorTurn
    ) {
        let starts = [0] + self.segments
        for (start, end) in zip(starts, self.segments + [self.count]) where range.overlaps(start..<end) {
            let part = range.clamped(to: start..<end)
            if let segment = self.segment(holding: start) {
                let command = SegmentActor.Command.replace(
                    from: part.lowerBound, to: part.upperBound, blob: blob, releases: ids)
                turn.tell(segment, command, entries: [entry])
            } else {
                Self.replaceOwn(part, with: entry, blob: blob, releasing: ids, in: &turn)
            }
        }
    }

    fileprivate static func replaceOwn(
        _ range: Range<Int>, with entry: [UInt8]?, blob: Blob?, releasing ids: [String], in turn: inout ActorTurn
    ) {
        for index in range { turn.state[Self.key(index)] = entry }
        turn.disown(Set(ids))
        turn.own(blob)
    }

    /// Replaces by null the entries of this actor that are JSON objects whose member has this text.
    package static func forget(_ member: String, _ value: String, in turn: inout ActorTurn) {
        for key in turn.state.keys(prefix: "e") {
            guard let entry = turn.state[key], entry.first == UInt8(ascii: "{"),
                (try? JSON.decode(JSONValue.self, from: entry))?[member]?.string == value
            else { continue }
            turn.state[key] = Array("null".utf8)
        }
    }

    /// The consecutive entries from `index` that this actor holds: the first, and further ones up to `bytesMax`.
    package static func page(from index: Int?, in state: ActorState, bytesMax: Int = pageBytesMax) -> [[UInt8]] {
        guard let index, index < Int.max - Self.entriesMax else { return [] }
        var entries = [[UInt8]]()
        var bytes = 0
        while let entry = state[Self.key(index + entries.count)] {
            bytes += entry.count
            guard entries.isEmpty || bytes <= bytesMax else { break }
            entries.append(entry)
        }
        return entries
    }

    package static func key(_ index: Int) -> String { "e\(index)" }
}

/// Holds a range of a `SegmentedLog`.
package struct SegmentActor: CommandActor {
    package enum Command: Codable {
        case put(index: Int, blob: Blob?, attached: Blob? = nil)
        case read(from: Int?, bytes: Int? = nil)
        case replace(from: Int, to: Int, blob: Blob?, releases: [String])
        /// `since` tells a log's owner that no such entry is older.
        case forget(member: String, value: String, since: UInt64? = nil)
        case remove
    }

    package init() {}

    package func isRead(_ command: Command) -> Bool { if case .read = command { true } else { false } }

    package func demand(of command: Command) -> MessageDemand {
        switch command {
        case .put, .replace: .progress
        case .read, .forget, .remove: .nothing
        }
    }

    package func handle(_ command: Command, in turn: inout ActorTurn) {
        switch command {
        case .put(let index, let blob, let attached):
            turn.state[SegmentedLog.key(index)] = turn.entries.first
            turn.own(blob)
            turn.own(attached)
        case .read(let index, let bytes):
            let page = SegmentedLog.page(from: index, in: turn.state, bytesMax: bytes ?? SegmentedLog.pageBytesMax)
            turn.reply(true, entries: page)
        case .replace(let from, let to, let blob, let releases):
            guard from < to, to - from <= SegmentedLog.entriesMax else { return }
            SegmentedLog.replaceOwn(from..<to, with: turn.entries.first, blob: blob, releasing: releases, in: &turn)
        case .forget(let member, let value, _):
            SegmentedLog.forget(member, value, in: &turn)
            turn.reply(true)
        case .remove: turn.removeState()
        }
    }
}

extension ActorClient {
    /// Returns when a log and its segments have forgotten the entries. Its owner answers `forget` with the segments.
    package func forget(_ member: String, _ value: String, inLog owner: ActorPath) async throws {
        let command = SegmentActor.Command.forget(member: member, value: value)
        for segment in try await self.call(owner, command, as: [String].self).answer {
            _ = try await self.call(ActorPath(segment), command, as: Ignored.self)
        }
    }
}
