internal import MeshAPI
internal import MeshRuns
internal import MeshSupport
internal import Synchronization

/// The chunks and progress of one execution of a step, in memory on the node that executes it.
///
/// Items have consecutive positions. Withdrawing them skips a position, so a reader whose position is before the first
/// item knows that it must reset. Secrets are removed before anything becomes an item.
final class LiveStep: Sendable {
    struct Item: Codable, Sendable {
        var text: String?
        var progress: JSONValue?
        var reasoning: String?
    }

    struct Page: Codable, Sendable {
        /// The position of the first item.
        var first: Int
        var items: [Item]
        /// No item will follow these.
        var isEnded: Bool
    }

    private struct State {
        var first = 0
        var items: [Item] = []
        var textBytes = 0
        var progressBytes = 0
        var reasoningBytes = 0
        var isEnded = false
        var text = RedactedStream()
        var reasoning = RedactedStream()

        mutating func append(text chunks: [String]) {
            for text in chunks {
                self.textBytes += self.items.count < LiveStep.itemsMax ? text.utf8.count : AgentLimits.valueBytesMax
                if !text.isEmpty, self.textBytes <= AgentLimits.valueBytesMax { self.items.append(Item(text: text)) }
            }
        }

        mutating func append(reasoning chunks: [String]) {
            for text in chunks {
                self.reasoningBytes += text.utf8.count
                if self.reasoningBytes <= LiveStep.reasoningBytesMax { self.items.append(Item(reasoning: text)) }
            }
        }

        /// Without `all`, only the chunks that cannot give a secret away.
        mutating func flush(all: Bool) {
            let redactor = Secrets.lastRedactor
            if all || self.reasoning.holdsHarmlessText { self.append(reasoning: self.reasoning.flush(using: redactor)) }
            if all || self.text.holdsHarmlessText { self.append(text: self.text.flush(using: redactor)) }
        }
    }

    /// A read without new items returns after at most this time.
    static let pollPeriod = Duration.seconds(5)
    /// How long a reader waits for a chunk that ends like the first letters of a secret.
    private static let holdMax = Duration.milliseconds(200)
    private static let progressBytesMax = 8 << 20
    private static let reasoningBytesMax = 512 << 10
    /// Small chunks take far more memory than their text.
    private static let itemsMax = 1_000_000
    private static let pageBytesMax = 64 << 10
    /// What an item counts beside its content: a progress against the buffer's limit, and any item in a page.
    private static let overheadBytes = (progress: 32, inPage: 16)

    private let state = Mutex(State())
    private let signal = Signal(period: pollPeriod)

    /// The text that was not withdrawn, and the position where it begins. Nil if there was too much to record.
    /// Read it when the step has ended, since it releases the chunks that were held back.
    var text: (text: String, first: Int)? {
        self.state.withLock { state in
            state.flush(all: true)
            guard state.textBytes <= AgentLimits.valueBytesMax else { return nil }
            return (state.items.compactMap(\.text).joined(), state.first)
        }
    }

    /// The position after the last progress or reasoning, if there is any. The journal has neither.
    var progressEnd: Int? {
        self.state.withLock { state in state.items.lastIndex { $0.text == nil }.map { state.first + $0 + 1 } }
    }

    var isEmpty: Bool { self.state.withLock { $0.items.isEmpty && $0.first == 0 } }

    func add(text: String) {
        let redactor = Secrets.redactor
        self.change { state in
            if state.reasoning.holdsHarmlessText { state.append(reasoning: state.reasoning.flush(using: redactor)) }
            state.append(text: state.text.add(text, using: redactor))
        }
    }

    /// Progress is not journaled, so what exceeds the buffer is dropped.
    func add(progress: JSONValue) {
        let progress = Secrets.redactor.redact(progress)
        let bytes = Self.overheadBytes.progress + progress.json.utf8.count
        guard bytes <= Self.pageBytesMax else { return }
        self.change { state in
            state.flush(all: false)
            state.progressBytes += bytes
            if state.progressBytes <= Self.progressBytesMax { state.items.append(Item(progress: progress)) }
        }
    }

    /// Like progress, with a buffer of its own.
    func add(reasoning: String) {
        let redactor = Secrets.redactor
        self.change { $0.append(reasoning: $0.reasoning.add(reasoning, using: redactor)) }
    }

    func withdraw() { self.change { $0 = State(first: $0.first + $0.items.count + 1) } }

    func end() { self.change { $0.isEnded = true } }

    private func change(_ body: (inout State) -> Void) {
        self.state.withLock { if !$0.isEnded { body(&$0) } }
        self.signal.fire()
    }

    func page(from position: Int) async -> Page {
        let version = self.signal.version
        let page = self.read(from: position)
        guard page.items.isEmpty, !page.isEnded, page.first <= position else { return page }
        if self.state.withLock({ $0.text.holdsHarmlessText || $0.reasoning.holdsHarmlessText }) {
            try? await withTimeout(Self.holdMax) { try await self.signal.wait(after: version) }
            if self.signal.version == version { self.change { $0.flush(all: false) } }
        } else {
            try? await self.signal.wait(after: version)
        }
        return self.read(from: position)
    }

    private func read(from position: Int) -> Page {
        self.state.withLock { state in
            let first = max(position, state.first)
            let rest = state.items.dropFirst(first - state.first)
            var bytes = 0
            let items = rest.prefix { item in
                let content = item.text ?? item.reasoning ?? item.progress?.json
                defer { bytes += Self.overheadBytes.inPage + (content?.utf8.count ?? 0) }
                return bytes < Self.pageBytesMax
            }
            return Page(first: first, items: Array(items), isEnded: state.isEnded && items.count == rest.count)
        }
    }
}
