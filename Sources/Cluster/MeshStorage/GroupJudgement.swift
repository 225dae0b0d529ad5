internal import MeshCore
internal import MeshRaft

/// What the second file says.
enum FoundWatermark: Sendable {
    case none
    /// It is there and does not add up.
    case unreadable(WireError)
    case mark(Watermark)

    /// Refuses the file of a newer format or of another node: whoever put it there meant something else.
    static func read(_ path: String, node: NodeID) throws(StorageError) -> FoundWatermark {
        guard let bytes = try SmallFile.read(path, limit: Watermark.bytesMax) else { return .none }
        let mark: Watermark
        do throws(Watermark.Unreadable) { mark = try Watermark(reading: bytes) } catch {
            switch error {
            case .damaged(let error): return .unreadable(error)
            case .newer:
                throw StorageError(
                    .newerFormat, operation: "read \(path)", detail: "a newer meshnode wrote it; use that one")
            }
        }
        guard mark.node == node else {
            throw StorageError(
                .wrongNode, operation: "read \(path)",
                detail:
                    "it belongs to node \(mark.node), but the database belongs to \(node); restore the matching files")
        }
        return .mark(mark)
    }
}

/// What was found of a group, held against the watermark.
struct JudgedGroup: Sendable {
    var group: GroupID
    var found: FoundGroup
    /// Less is there than was durable once: entries up to this index were acknowledged.
    var lost: LogIndex?
    /// A replica was here, and what is here is none, or another.
    var isGone = false
}

/// Compares what the disk holds with what it had promised to hold.
enum GroupJudgement {
    static func judge(
        _ found: [(GroupID, FoundGroup)], commits: UInt64, against mark: FoundWatermark, in database: Database
    ) -> [JudgedGroup] {
        switch mark {
        case .none, .unreadable:
            // Nobody can say any more what was promised. A replica that acted on a vote or an entry that is gone does harm;
            // one that is careful until it has caught up does none.
            return found.map { JudgedGroup(group: $0, found: $1, lost: $1.record?.acknowledged) }
        case .mark(let mark):
            let isBehind = commits < mark.commits
            var judged = found.map { group, found in
                self.judge(group, found, tail: mark.tails[group], isBehind: isBehind, in: database)
            }
            let present = Set(found.map(\.0))
            for group in mark.tails.keys.sorted() where !present.contains(group) {
                judged.append(self.gone(group, in: database))
            }
            return judged.sorted { $0.group < $1.group }
        }
    }

    /// The journal is lost from its end, so with all commits there, nothing is missing of any group. With fewer,
    /// those are whole whose last promise was made before.
    private static func judge(
        _ group: GroupID, _ found: FoundGroup, tail: Watermark.Tail?, isBehind: Bool, in database: Database
    ) -> JudgedGroup {
        guard isBehind else { return JudgedGroup(group: group, found: found) }
        switch found {
        case .damaged: return JudgedGroup(group: group, found: found)
        case .removed:
            // The replica that came after it is gone with its beginning.
            return tail == nil ? JudgedGroup(group: group, found: found) : self.gone(group, in: database)
        case .replica(var record, let log):
            guard let tail else { return JudgedGroup(group: group, found: found, lost: record.acknowledged) }
            guard tail.incarnation == record.incarnation, tail.id == record.id else {
                return self.gone(group, in: database)
            }
            // The hash has the term as well, which older watermarks do not say.
            guard tail.last != record.last || tail.stateHash != record.stateHash else {
                return JudgedGroup(group: group, found: found)
            }
            record.state.remember(tail.term)
            let lost = record.state.acknowledged(by: tail.last.position)
            return JudgedGroup(group: group, found: .replica(record, log), lost: lost)
        }
    }

    private static func gone(_ group: GroupID, in database: Database) -> JudgedGroup {
        let error = database.damage(in: group, "this node held a replica of it, and it is gone")
        return JudgedGroup(group: group, found: .damaged(error), isGone: true)
    }
}

extension FoundGroup {
    var record: ReplicaRecord? { if case .replica(let record, _) = self { record } else { nil } }
}

extension ReplicaRecord {
    /// At least this was promised to the leader of the last term.
    fileprivate var acknowledged: LogIndex { self.state.acknowledged(by: self.last.position) }
}
