internal import MeshAPI
internal import MeshRuns
internal import Synchronization

/// Streams a model's text with personal data redacted. It holds back the tail that could still become a match.
final class GuardedStream: Sendable {
    private struct State {
        var text = ""
        /// The UTF-8 offset up to which `text` has been streamed.
        var released = 0
        var limit: LengthLimit
        var streamed = ""
        var failure: AgentError?
    }

    static let matchBytesMax = 1_024
    /// Every number that has spaces in it has a digit within so many bytes before each space.
    private static let numberBytesMax = 48

    private let detectors: [Detector]
    private let phrases: [String]
    private let limit: LengthLimit
    private let state: Mutex<State>

    init(detectors: [Detector], limit: LengthLimit) {
        self.detectors = detectors
        // Each start of a name that ends in white space.
        self.phrases = detectors.flatMap(\.phrases).flatMap { name in
            name.indices.filter { name[$0].isWhitespace }.map { String(name[...$0]) }
        }
        self.limit = limit
        self.state = Mutex(State(limit: limit))
    }

    func add(_ piece: String, to step: RunStep) {
        let text = self.take(piece, isLast: false)
        if !text.isEmpty { step.chunk(text) }
    }

    func reset() { self.state.withLock { $0 = State(limit: self.limit) } }

    /// Streams the tail, and returns all that was streamed.
    func finish(in step: RunStep) throws -> String {
        let text = self.take("", isLast: true)
        if !text.isEmpty { step.chunk(text) }
        if let failure = self.state.withLock({ $0.failure }) { throw failure }
        return self.state.withLock { $0.streamed }
    }

    /// The text that may be streamed now.
    func take(_ piece: String, isLast: Bool) -> String {
        self.state.withLock { state in
            guard state.failure == nil else { return "" }
            var safe = piece
            if !self.detectors.isEmpty {
                state.text += piece
                do throws(AgentError) { safe = try self.release(&state, added: piece.utf8.count, isLast: isLast) } catch
                {
                    state.failure = error
                    return ""
                }
            }
            let output = state.limit.take(safe, isLast: isLast)
            state.streamed += output
            return output
        }
    }

    private func release(_ state: inout State, added: Int, isLast: Bool) throws(AgentError) -> String {
        let count = state.text.utf8.count
        guard var end = isLast ? count : self.cut(in: state, added: added), end > state.released else { return "" }
        var matches: [Detector.Match] = []
        for detector in self.detectors { matches += try detector.matches(in: state.text, from: state.released) }
        for match in matches.sorted(by: { $0.range.lowerBound > $1.range.lowerBound })
        where match.range.lowerBound < end && end < match.range.upperBound {
            end = match.range.lowerBound
        }
        defer { state.released = end }
        return Detector.redact(state.text, matches, in: state.released..<end)
    }

    /// An offset such that later text cannot change the matches that begin before it.
    private func cut(in state: State, added: Int) -> Int? {
        let base = max(0, state.released - Detector.phraseBytesMax)
        let bytes = Array(state.text.utf8.dropFirst(base))
        for end in stride(from: bytes.count, to: bytes.count - added, by: -1) {
            guard bytes[end - 1] == 0x20 || bytes[end - 1] == 0x0A,
                !bytes[..<end].suffix(Self.numberBytesMax).contains(where: { 48...57 ~= $0 })
            else { continue }
            let tail = String(decoding: bytes[..<end].suffix(Detector.phraseBytesMax), as: UTF8.self).lowercased()
            if !self.phrases.contains(where: tail.hasSuffix) { return base + end }
        }
        guard base + bytes.count - state.released > 2 * Self.matchBytesMax else { return nil }
        var end = bytes.count - Self.matchBytesMax
        while UTF8.isContinuation(bytes[end]) { end -= 1 }
        return base + end
    }
}
