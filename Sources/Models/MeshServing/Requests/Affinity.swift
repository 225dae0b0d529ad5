internal import MeshAPI
internal import MeshCore

/// Chooses a replica so that a conversation finds its prefix cached: rendezvous hashing with bounded load.
enum Affinity {
    /// The same for all requests of a conversation. Nil for a request that is not a chat.
    static func key(of body: [UInt8]) -> UInt64? {
        (try? JSON.decode(Opening.self, from: body)).map {
            sipHash24(JSONValue.array($0.parts).canonical.utf8, key: (0, 0))
        }
    }

    /// The first replica in the key's order that stays within 125 % of the mean load, or without a key the least loaded.
    ///
    /// One request more than the least loaded has is always allowed, or light traffic would scatter conversations.
    ///
    /// - Parameter loads: the requests in progress, by the id of each candidate.
    static func choose(for key: UInt64?, among loads: [Int: Int]) -> Int? {
        guard let key, !loads.isEmpty else { return loads.shuffled().min { $0.value < $1.value }?.key }
        let total = loads.values.reduce(1, +)
        let bound = max((total * 5 + loads.count * 4 - 1) / (loads.count * 4), (loads.values.min() ?? 0) + 2)
        func weight(_ id: Int) -> UInt64 { sipHash24(words: key, UInt64(id), key: (0, 0)) }
        return loads.filter { $0.value < bound }.keys.max { weight($0) < weight($1) }
    }

    /// The request's `prompt_cache_key`, or else its messages up to the user's first.
    private struct Opening: Decodable {
        private enum CodingKeys: String, CodingKey {
            case messages
            case cacheKey = "prompt_cache_key"
        }

        var parts: [JSONValue] = []

        init(from decoder: any Decoder) throws {
            let fields = try decoder.container(keyedBy: CodingKeys.self)
            if let key = try? fields.decode(String.self, forKey: .cacheKey) {
                self.parts = [.string(key)]
                return
            }
            var messages = try fields.nestedUnkeyedContainer(forKey: .messages)
            while !messages.isAtEnd, self.parts.last?["role"] != "user" {
                self.parts.append(try messages.decode(JSONValue.self))
            }
        }
    }
}
