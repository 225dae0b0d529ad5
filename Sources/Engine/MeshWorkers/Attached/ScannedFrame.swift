internal import MeshCore

/// A worker's frame, with the places of its members. One pass over the bytes finds all that an actor's answer needs.
struct ScannedFrame: Sendable {
    private(set) var bytes: [UInt8]
    /// Of a frame that is not valid, those that its quotes and brackets show.
    private(set) var members: [String: Range<Int>]
    /// The members of `answer` and `set`, if these are objects.
    let inner: [String: [JSONOutline.Pair]]
    private(set) var isValid: Bool

    init(_ bytes: [UInt8]) {
        let outline = JSONOutline(of: bytes, opening: ["answer", "set"])
        self.bytes = bytes
        self.members = outline?.members ?? LooseJSON.members(of: bytes)
        self.inner = outline?.inner ?? [:]
        self.isValid = outline != nil
    }

    /// Nil if the member is missing or `null`.
    subscript(name: String) -> ArraySlice<UInt8>? {
        self.members[name].flatMap { self.bytes[$0].first == UInt8(ascii: "n") ? nil : self.bytes[$0] }
    }

    /// Adds a member of the node's own. A worker cannot forge it, since a repeated name makes the frame invalid.
    mutating func stamp(_ name: String, _ value: [UInt8]) {
        guard self.isValid, let brace = self.bytes.lastIndex(of: UInt8(ascii: "}")) else { return }
        self.bytes.replaceSubrange(brace..., with: ",\"\(name)\":".utf8)
        let place = self.bytes.count..<self.bytes.count + value.count
        self.bytes += value + [UInt8(ascii: "}")]
        self.isValid = self.members.updateValue(place, forKey: name) == nil
    }
}
