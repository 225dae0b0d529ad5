package import MeshAPI

/// How chunks are kept as a step's text: strings as they are, and other values as one line of JSON each.
package enum ChunkText {
    package static func text(of chunk: JSONValue, values: Bool) -> String { values ? chunk.json + "\n" : chunk.text }

    package static func chunks(in text: String, values: Bool) -> [JSONValue] {
        guard values else { return [.string(text)] }
        return text.utf8.split(separator: 0x0A).map { (try? JSON.decode(from: $0)) ?? .null }
    }

    /// The whole text as a run's output.
    package static func output(_ text: String, values: Bool) -> JSONValue {
        values ? .array(self.chunks(in: text, values: true)) : .string(text)
    }
}
