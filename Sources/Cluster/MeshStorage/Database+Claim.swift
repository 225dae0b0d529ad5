internal import Glibc
internal import MeshCore

extension Database {
    /// Raised with every change of what lies in the tables.
    static let formatVersion: UInt32 = 7
    private static let formatKey = Array("format".utf8)
    private static let nodeKey = Array("node".utf8)

    /// Refuses a database of another format or of another node; a new one takes the name of this node.
    func claim(for node: NodeID) throws(StorageError) {
        let operation = "open the database \(self.path)"
        let format = try self.get(.node, Self.formatKey)
        let owner = try self.get(.node, Self.nodeKey)
        guard let format, let owner else {
            guard format == nil, owner == nil else {
                throw StorageError(.corrupt, operation: operation, detail: "its format or owner is missing")
            }
            var writer = WireWriter()
            writer.write(node)
            try self.write(format: Self.formatVersion, owner: writer.bytes)
            return
        }
        let found = try self.owner(format, owner)
        guard found.node == node else {
            throw StorageError(
                .wrongNode, operation: operation,
                detail: "it belongs to node \(found.node), but the key in the data directory belongs to \(node); "
                    + "restore the matching key, or start with an empty directory")
        }
    }

    /// Before anything in it is changed.
    func refuseOtherFormats() throws(StorageError) {
        if try self.get(.node, Self.formatKey) != nil { _ = try self.owner() }
    }

    /// The format and the node of a database, which must be one that this version knows.
    func owner() throws(StorageError) -> (format: UInt32, node: NodeID) {
        guard let format = try self.get(.node, Self.formatKey), let owner = try self.get(.node, Self.nodeKey) else {
            throw StorageError(
                .corrupt, operation: "open the database \(self.path)", detail: "its format or owner is missing")
        }
        return try self.owner(format, owner)
    }

    private func owner(_ format: [UInt8], _ owner: [UInt8]) throws(StorageError) -> (format: UInt32, node: NodeID) {
        let operation = "open the database \(self.path)"
        let found: (format: UInt32, node: NodeID)
        do {
            var formatReader = WireReader(format.raw)
            var ownerReader = WireReader(owner.raw)
            found = (try formatReader.read(), try ownerReader.nodeID())
        } catch {
            throw StorageError(.corrupt, operation: operation, detail: "its format or owner is damaged", cause: error)
        }
        guard found.format <= Self.formatVersion else {
            throw StorageError(
                .newerFormat, operation: operation,
                detail: "it has format \(found.format), and this version supports up to \(Self.formatVersion); use "
                    + "a newer meshnode")
        }
        guard found.format == Self.formatVersion else {
            throw Self.olderFormat(self.path)
        }
        return found
    }

    static func olderFormat(_ path: String) -> StorageError {
        StorageError(
            .olderFormat, operation: "open the database \(path)",
            detail: "its format is older than \(Self.formatVersion), which this version needs; if other members "
                + "have its data, rejoin as a new node with an empty directory; otherwise process its messages "
                + "with the older version first")
    }

    private func write(format: UInt32, owner: [UInt8]) throws(StorageError) {
        var writer = WireWriter()
        writer.write(format)
        var changes = Changes()
        changes.put(.node, Self.formatKey, writer.bytes)
        changes.put(.node, Self.nodeKey, owner)
        var batch = WriteBatch(self.families)
        batch.add(changes)
        try self.write(batch)
        try self.flush([.node])
    }
}

/// Makes a directory that only its owner can read; its parent exists.
func makeDirectory(_ path: String) throws(StorageError) {
    guard unsafe mkdir(path, 0o700) != 0, errno != EEXIST else { return }
    throw fileError(.unreadable, "create the directory \(path)", fix: "check the owner and mode of its parent")
}
