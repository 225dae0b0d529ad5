internal import MeshAPI

/// The request with which git-lfs reads the locks before a push.
enum LFSLocks {
    static let malformed = Refusal("its body is not Git LFS's request for the list of locks")

    /// The body is written anew, so that no server finds anything in it to store.
    static func body(from bytes: [UInt8]) throws(Refusal) -> [UInt8] {
        guard let json = try? JSON.decode(JSONValue.self, from: bytes), json.object != nil else { throw Self.malformed }
        var fields: [String: JSONValue] = [:]
        if let name = json["ref"]?["name"]?.string, PushCommands.isBranchName(name) {
            fields["ref"] = ["name": .string(name)]
        }
        fields["cursor"] = json["cursor"]?.string.map(JSONValue.string)
        fields["limit"] = json["limit"]?.integer.map(JSONValue.integer)
        return JSON.encode(JSONValue.object(fields))
    }
}
