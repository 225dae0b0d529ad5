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
        public var id: ActorLife
        /// It has written a row, and no read has shown that none is left.
        var hasRows = false
        var openCallbacks: UInt32 = 0
        /// The version at which the actor was last released without a state, or 0.
        var statelessAt: UInt64 = 0
        /// The number of the newest kept event, or 0.
        public var lastEvent: UInt64 = 0
        /// The number of its oldest events that are no longer kept.
        var trimmedEvents: UInt64 = 0

        func write(to writer: inout WireWriter) {
            self.id.write(to: &writer)
            writer.write((self.hasRows ? 1 : 0) as UInt8)
            writer.write(self.openCallbacks)
            writer.write(self.statelessAt)
            writer.write(self.lastEvent)
            writer.write(self.trimmedEvents)
        }

        static func read(from reader: inout WireReader) throws(WireError) -> Life {
            let life = Life(
                id: try ActorLife.read(from: &reader), hasRows: try reader.flag(), openCallbacks: try reader.read(),
                statelessAt: try reader.read(), lastEvent: try reader.read(), trimmedEvents: try reader.read())
            guard life.trimmedEvents <= life.lastEvent, life.lastEvent < 1 << 53 else {
                throw WireError(.invalidValue, at: reader.offset)
            }
            return life
        }
    }
}

extension AppliedEntry {
    /// The life that begins with the present command.
    var life: ActorLife { ActorLife(incarnation: self.incarnation.counter, index: self.index, command: self.command) }
}

extension PartitionState {
    /// Returns the actor's life, which begins with this command if it has none. Such a record waits for the version gate.
    mutating func life(of path: ActorPath, beginningAt entry: AppliedEntry) -> ActorLife {
        if let life = self.actors[path].life { return life.id }
        let id = entry.life
        self.actors.change(path) { $0.life = ActorRecord.Life(id: id) }
        return id
    }
}
