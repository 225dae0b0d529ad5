internal import CSodium
internal import MeshStore

/// The files of a workspace at one moment, which never change. A stored format, like `JournalEntry`.
package struct Snapshot: Codable, Hashable, Sendable {
    /// The id of the `SnapshotActor` that owns its packs.
    package var store: String
    /// Lists the buckets of its `Manifest`. Nil if it has no files.
    package var root: Piece?
    /// The scratch space that goes with these files.
    package var scratch: ScratchMark?
    /// The root of the base with which these files began, which may no longer be kept.
    package var base: Piece?

    package init(emptyIn store: String) { self.store = store }

    /// It says nothing that a session would have to keep.
    package var isBlank: Bool { self.root == nil && self.scratch == nil }

    private enum CodingKeys: String, CodingKey { case store, root, scratch, base }
}

/// Names the scratch space as one call of a sandbox has left it. A stored format, like `JournalEntry`.
///
/// Each call leaves a new mark, so after a crash or a rewind the snapshot no longer matches what the node has.
package struct ScratchMark: Codable, Hashable, Sendable {
    /// The id of the node that has it.
    package let node: String
    private let id: String

    package init(node: String, id: String) { (self.node, self.id) = (node, id) }

    private enum CodingKeys: String, CodingKey { case node, id }
}

/// A snapshot with all packs that it needs, for an actor that is to keep it. A stored format, like `JournalEntry`.
package struct SnapshotHold: Codable, Sendable {
    package var snapshot: Snapshot
    package var packs: [String]
    /// The size of its files, without what they share with a base.
    package var size: Int?
    /// The name of the base, if a session begins with one here.
    package var base: String?

    package init(_ manifest: Manifest) {
        self.snapshot = manifest.snapshot
        self.packs = manifest.packs.sorted()
        self.size = manifest.buckets.values.reduce(0) { $0 + $1.ownSize }
    }

    private enum CodingKeys: String, CodingKey { case snapshot, packs, size, base }
}

/// A range of a pack: a chunk of a file, or a part of a manifest. It is stored as `PACK:OFFSET:SIZE:DIGEST`.
///
/// A pack is a blob, whose id ends with the number of chunks that it may have.
package struct Piece: Hashable, Sendable {
    package var pack: String
    package var offset: Int
    package var size: Int
    /// Empty for a part of a manifest.
    var digest: String

    var text: String { "\(self.pack):\(self.offset):\(self.size):\(self.digest)" }

    /// The store of the base that owns the pack, whose id is then `RANDOM.STORE-CHUNKS`. Nil for a pack of a workspace.
    package static func lender(ofPack id: String) -> String? {
        guard let dot = id.utf8.firstIndex(of: UInt8(ascii: ".")) else { return nil }
        return String(Substring(id.utf8[dot...].dropFirst().prefix { $0 != UInt8(ascii: "-") }))
    }

    static func blob(ofPack id: String) -> Blob {
        Blob(id: id, size: (id.split(separator: "-").last.flatMap { Int($0) } ?? 1) * Blob.chunkBytes)
    }
}

extension Piece: Codable {
    init(parsing text: Substring.UTF8View) throws {
        let fields = text.split(separator: UInt8(ascii: ":"), omittingEmptySubsequences: false).map {
            String(Substring($0))
        }
        guard fields.count == 4, let offset = Int(fields[1]), let size = Int(fields[2]) else { throw DamagedSnapshot() }
        self.init(pack: fields[0], offset: offset, size: size, digest: fields[3])
    }

    package init(from decoder: any Decoder) throws {
        try self.init(parsing: try decoder.singleValueContainer().decode(String.self)[...].utf8)
    }

    package func encode(to encoder: any Encoder) throws { try self.text.encode(to: encoder) }
}

package struct DamagedSnapshot: Error, CustomStringConvertible {
    package let description = "the stored list of the workspace's files cannot be read"
}

/// 128 bits of BLAKE2b, in hexadecimal. Equal digests stand for equal bytes.
package func contentDigest(of bytes: [UInt8]) -> String {
    var digest = [UInt8](repeating: 0, count: 16)
    var text = [CChar](repeating: 0, count: 33)
    // libsodium uses the buffers only during the calls, and is told their lengths.
    unsafe crypto_generichash_blake2b(&digest, 16, bytes, UInt64(bytes.count), nil, 0)
    _ = unsafe sodium_bin2hex(&text, 33, digest, 16)
    return String(decoding: text.dropLast().map(UInt8.init(bitPattern:)), as: UTF8.self)
}
