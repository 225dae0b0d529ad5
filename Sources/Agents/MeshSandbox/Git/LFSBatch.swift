internal import MeshAPI

/// A request of Git LFS's batch API, which asks where objects can be downloaded or uploaded.
struct LFSBatch: Sendable {
    static let mediaType = "application/vnd.git-lfs+json"
    static let bytesMax = 256 << 10
    static let objectsMax = 1_000
    static let malformed = Refusal("its body is not a batch of Git LFS with up to \(Self.objectsMax) objects")

    let isUpload: Bool
    /// The sizes of the objects, by their ids.
    let sizes: [String: Int]
    /// It is written anew, so that no server reads another operation, or chooses another way of transfer.
    let body: [UInt8]

    init(_ bytes: [UInt8]) throws(Refusal) {
        guard let json = try? JSON.decode(JSONValue.self, from: bytes), let operation = json["operation"]?.string,
            ["download", "upload"].contains(operation), let given = json["objects"]?.array,
            given.count <= Self.objectsMax
        else { throw Self.malformed }
        var sizes = [String: Int]()
        var objects = [JSONValue]()
        for object in given {
            guard let id = object["oid"]?.string, id.utf8.count == 64,
                id.utf8.allSatisfy("0123456789abcdef".utf8.contains), let size = object["size"]?.integer, size >= 0
            else { throw Self.malformed }
            sizes[id] = size
            objects.append(["oid": .string(id), "size": .integer(size)])
        }
        var fields: [String: JSONValue] = [
            "operation": .string(operation), "transfers": ["basic"], "objects": .array(objects),
        ]
        if let name = json["ref"]?["name"]?.string, PushCommands.isBranchName(name) {
            fields["ref"] = ["name": .string(name)]
        }
        self.isUpload = operation == "upload"
        self.sizes = sizes
        self.body = JSON.encode(JSONValue.object(fields))
    }
}
