internal import MeshCore
internal import MeshRaft

/// Where things of a group lie: every key begins with the group's number, big-endian, so that a group is a range.
enum GroupKeys {
    static func prefix(_ group: GroupID) -> [UInt8] {
        var writer = WireWriter()
        writer.write(group.number)
        return writer.bytes
    }

    /// The first key after all of the group's; the last number is left free so that there is one.
    static func end(_ group: GroupID) -> [UInt8] {
        precondition(group.number < .max, "\(group) has no successor")
        return self.prefix(GroupID(group.number + 1))
    }

    /// Whose a key is; nil if it is of no group.
    static func group(of key: RawSpan) -> GroupID? {
        var reader = WireReader(key)
        return (try? reader.read()).map { GroupID($0) }
    }

    static func entry(_ group: GroupID, _ index: LogIndex) -> [UInt8] {
        var writer = WireWriter()
        writer.write(group.number)
        writer.write(index)
        return writer.bytes
    }

    static let stateHeaderBytes = 4 + 4

    static func state(_ group: GroupID, _ generation: StateGeneration, _ key: [UInt8] = []) -> [UInt8] {
        var writer = WireWriter(capacity: self.stateHeaderBytes + key.count)
        writer.write(group.number)
        writer.write(generation)
        writer.bytes.append(contentsOf: key)
        return writer.bytes
    }

    /// What the state in force is of: in the same table, so that a flush takes both or neither, and in no generation.
    static func applied(_ group: GroupID) -> [UInt8] { self.prefix(group) }

    /// Among the states, but of no group: the last record of the journal that changed them.
    static let record = [UInt8](repeating: .max, count: 4)

    static func field(_ group: GroupID, _ field: ReplicaField) -> [UInt8] { self.prefix(group) + [field.rawValue] }

    /// The first key after all that begin with these bytes: the last byte that can grow grows. Within a group there always
    /// is one, because the group's own number can.
    static func successor(of prefix: [UInt8]) -> [UInt8] {
        var end = prefix
        while let last = end.last, last == .max { end.removeLast() }
        precondition(!end.isEmpty, "a prefix of 0xff alone has no successor")
        end[end.count - 1] += 1
        return end
    }
}

/// Which of the states that lie on the disk for a group. The record of the replica names the current one; a snapshot is
/// received as the next, and nothing else is ever there. Counts around after the last number.
typealias StateGeneration = UInt32

/// What the table `replicas` holds of a group. Raw values are on disk.
enum ReplicaField: UInt8, CaseIterable, Sendable {
    case identity = 1
    case hardState = 2
    case logBase = 3
    case removed = 4
}
