internal import MeshAPI

struct RawJSON: Codable, Hashable, Sendable {
    let value: JSONValue
    var bytes: [UInt8] { JSON.encode(self.value) }

    init(_ value: JSONValue) { self.value = value }
    init(from decoder: any Decoder) throws { self.value = try JSONValue(from: decoder) }
    func encode(to encoder: any Encoder) throws { try self.value.encode(to: encoder) }
}
