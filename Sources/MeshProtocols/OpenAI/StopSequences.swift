internal import MeshAPI
internal import MeshCore

/// Ends a text before the first of a request's `stop` sequences.
///
/// The node applies them to the answer. In a model's requests they would also end plans and tool calls.
struct StopSequences: Sendable {
    private static let countMax = 64
    private static let bytesMax = 256

    private let sequences: [[UInt8]]
    /// The end of the text so far, in which a sequence may begin.
    private var held: [UInt8] = []
    private(set) var hasStopped = false

    init(_ json: JSONValue?) throws(MeshError) {
        let entries: [JSONValue] = json.map { $0.array ?? [$0] } ?? []
        let sequences = entries.compactMap(\.string).map { Array($0.utf8) }
        guard sequences.count == entries.count, sequences.count <= Self.countMax,
            sequences.allSatisfy({ $0.count <= Self.bytesMax })
        else {
            throw MeshError(
                .invalidArgument,
                "'stop' must be a string or up to \(Self.countMax) strings, each of at most \(Self.bytesMax) bytes")
        }
        self.sequences = sequences.filter { !$0.isEmpty }
    }

    /// The text that may be sent now.
    mutating func take(_ piece: String, isLast: Bool) -> String {
        guard !self.sequences.isEmpty else { return piece }
        guard !self.hasStopped else { return "" }
        let text = self.held + Array(piece.utf8)
        let sequences = self.sequences
        let stop = text.indices.first { start in sequences.contains { text[start...].starts(with: $0) } }
        let open = text.indices.suffix(isLast ? 0 : Self.bytesMax).first { start in
            sequences.contains { $0.starts(with: text[start...]) }
        }
        let end = stop ?? open ?? text.count
        self.hasStopped = stop != nil
        self.held = Array(text[end...])
        return String(decoding: text[..<end], as: UTF8.self)
    }
}
