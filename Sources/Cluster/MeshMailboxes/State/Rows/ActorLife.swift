public import MeshCore
internal import MeshRaft

/// One life of an actor. It is the place in the log of the first turn that needed it, so no two lives are equal.
public struct ActorLife: Hashable, Sendable {
    public var incarnation: UInt32
    public var index: UInt64
    public var command: UInt16

    public static let byteCount = 4 + 8 + 2

    public init(incarnation: UInt32, index: UInt64, command: UInt16) {
        self.incarnation = incarnation
        self.index = index
        self.command = command
    }

    public func write(to writer: inout WireWriter) {
        writer.write(self.incarnation)
        writer.write(self.index)
        writer.write(self.command)
    }

    public static func read(from reader: inout WireReader) throws(WireError) -> ActorLife {
        ActorLife(incarnation: try reader.read(), index: try reader.read(), command: try reader.read())
    }
}

extension ActorRecord {
    /// What a record keeps of the actor's present life. An actor that has never needed one has none.
    public struct Life: Hashable, Sendable {
        /// The number of its oldest events that are no longer kept.
        var trimmedEvents: UInt64 = 0
        public var id: ActorLife
        /// The number of the newest kept event, or 0.
        public var lastEvent: UInt64 = 0

        func write(to writer: inout WireWriter) {
            self.id.write(to: &writer)
            writer.write(self.lastEvent)
        }

        static func read(from reader: inout WireReader) throws(WireError) -> Life {
            Life(id: try ActorLife.read(from: &reader), lastEvent: try reader.read())
        }
    }
}

extension PartitionState {
    /// Returns the actor's life, which begins with this command if it has none. Such a record waits for the version gate.
    mutating func life(of path: ActorPath, beginningAt entry: AppliedEntry) -> ActorLife {
        if let life = self.actors[path].life { return life.id }
        let id = ActorLife(incarnation: entry.incarnation.counter, index: entry.index, command: entry.command)
        self.actors.change(path) { $0.life = ActorRecord.Life(id: id) }
        return id
    }
}
