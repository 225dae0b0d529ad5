internal import MeshAPI
internal import MeshRuns
internal import MeshSupport
internal import NIOCore

/// Reads the body of a successful response: server-sent events, lines of JSON, or one JSON document.
///
/// The format is recognized from the bytes, because servers and proxies label it unreliably.
struct ResponseReader {
    /// Leaves room for a whole reply in which every character is escaped.
    static let eventBytesMax = 2 << 20
    /// Ends a stream that never adds to the reply.
    private static let bodyBytesMax = 128 << 20

    private let request: ModelCall.Request
    private let key: APIKey?
    private let emit: (ChatEvent) -> Void
    /// Nil if the text cannot hold reasoning.
    private var tags: ThinkTags?
    private var lines = LineSplitter()
    /// The lines of a JSON object that spans several.
    private var pending: [UInt8] = []
    private var isEventStream: Bool?
    private var bodyBytes = 0
    /// They hold back the chunks in which a stored secret of the request may begin.
    private var shownText = RedactedStream()
    private var shownReasoning = RedactedStream()

    private(set) var reply = ReplyBuilder()
    /// How many JSON objects have been read.
    private(set) var events = 0
    /// The server has said that the answer is whole.
    private(set) var isComplete = false
    /// It has also said why the answer has ended.
    private(set) var hasReason = false
    /// Nothing more is expected, not even usage.
    private(set) var isClosed = false
    private(set) var warnings: [String] = []
    /// The server has sent reasoning apart from the text.
    private var parsesReasoning = false

    init(_ request: ModelCall.Request, key: APIKey?, emit: @escaping (ChatEvent) -> Void) {
        self.request = request
        self.tags = request.provider.hasThinkTags ? ThinkTags() : nil
        self.key = key
        self.emit = emit
    }

    /// For the reply, in which a stored secret may have come together from several events.
    var redactor: Redactor { self.key?.echoes?.whole ?? Redactor() }

    mutating func read(_ buffer: ByteBuffer) throws(ModelFailure) {
        self.bodyBytes += buffer.readableBytes
        guard self.bodyBytes <= Self.bodyBytesMax else { throw .tooLarge("\(Self.bodyBytesMax >> 20) MiB on the wire") }
        var rest = Array(buffer: buffer)[...]
        while !self.isClosed, let line = try self.nextLine(in: &rest) { try self.read(line: line) }
    }

    /// Call at the end of the body.
    mutating func finish() throws(ModelFailure) {
        try self.read(line: self.lines.takeLine())
        try self.endEvent()
        guard self.isComplete else { throw .interrupted }
    }

    private mutating func nextLine(in bytes: inout ArraySlice<UInt8>) throws(ModelFailure) -> ArraySlice<UInt8>? {
        do { return try self.lines.next(in: &bytes, bytesMax: Self.eventBytesMax - self.pending.count) } catch {
            throw .tooLarge("\(Self.eventBytesMax >> 20) MiB in one piece")
        }
    }

    /// Works on lines and not on events, because servers omit blank lines and mix errors into the stream.
    private mutating func read(line: ArraySlice<UInt8>) throws(ModelFailure) {
        guard !line.isEmpty else { return self.isEventStream == true ? try self.endEvent() : () }
        self.isEventStream =
            self.isEventStream
            ?? ["data:", "event:", "id:", "retry:", "error:", ":"].contains { line.starts(with: $0.utf8) }
        guard self.isEventStream == true else {
            try self.add(line)
            if self.events > 0 { try self.endEvent() }
            return
        }
        let field = EventParser.Field(line)
        if field.name == "data" {
            let data = field.value.drop { $0 == UInt8(ascii: " ") }
            guard data.starts(with: "[DONE]".utf8) else { return try self.add(data) }
            try self.endEvent()
            guard self.events > 0 else { throw .interrupted }
            try self.complete()
            self.isClosed = true
        } else if field.name == "error" {
            // Older versions of llama.cpp.
            throw .reported(ServerError(body: Array(field.value), key: self.key))
        } else if line.first == UInt8(ascii: "{") {
            // An error handler that does not know that the stream has begun.
            try self.add(line)
        }
    }

    /// An object on one line takes effect at once, without the blank line that ends an event.
    private mutating func add(_ data: ArraySlice<UInt8>) throws(ModelFailure) {
        if data.isEmpty { return }
        if self.pending.isEmpty, try self.apply(data) { return }
        self.pending += data + [UInt8(ascii: "\n")]
    }

    private mutating func endEvent() throws(ModelFailure) {
        let data = self.pending
        self.pending = []
        if !data.isEmpty, try !self.apply(data[...]) { throw .malformed(excerpt(of: data, hiding: self.key)) }
    }

    /// Returns false if the bytes are not a JSON object of the provider.
    private mutating func apply(_ data: ArraySlice<UInt8>) throws(ModelFailure) -> Bool {
        // A model can produce invalid UTF-8, which is replaced instead of failing the answer.
        var json = Array(String(decoding: data, as: UTF8.self).utf8)
        if let echoes = self.key?.echoes { json = echoes.redact(json) }
        guard var delta = self.request.provider.delta(from: json) else { return false }
        if delta.isFromOllama, self.request.avoidsOllama, self.events == 0 { throw .ollama }
        if !delta.reasoning.isEmpty { self.parsesReasoning = true }
        if let error = delta.error, error != .null {
            throw .reported(ServerError(body: JSON.encode(["error": error]), key: self.key))
        }
        if delta.ending == .filtered { throw .filtered }
        if case .brokeOff(let reason) = delta.ending {
            throw .brokeOff(ServerError(body: Array("the answer broke off with '\(reason)'".utf8), key: self.key))
        }
        if !delta.text.isEmpty, let split = self.tags?.split(delta.text) {
            delta.reasoning += split.reasoning
            delta.text = split.text
        }
        try self.take(delta)
        self.events += 1
        if delta.ending != nil {
            self.hasReason = true
            try self.complete()
            self.isClosed = self.isEventStream == false
        }
        return true
    }

    private mutating func take(_ delta: ReplyDelta) throws(ModelFailure) {
        try self.reply.add(delta)
        let redactor = self.redactor
        if !delta.reasoning.isEmpty {
            for chunk in self.shownReasoning.add(delta.reasoning, using: redactor) { self.emit(.reasoning(chunk)) }
        }
        if !delta.text.isEmpty {
            for chunk in self.shownText.add(delta.text, using: redactor) { self.emit(.text(chunk)) }
        }
        if self.isComplete { self.flush() }
    }

    private mutating func flush() {
        let redactor = self.redactor
        for chunk in self.shownReasoning.flush(using: redactor) { self.emit(.reasoning(chunk)) }
        for chunk in self.shownText.flush(using: redactor) { self.emit(.text(chunk)) }
    }

    /// Settles what was reasoning and what was the answer.
    private mutating func complete() throws(ModelFailure) {
        if var tags = self.tags.take() {
            let rest = tags.split("", isLast: true)
            try self.take(ReplyDelta(text: rest.text, reasoning: rest.reasoning))
            if tags.wasOpened {
                guard !tags.isInThought || self.reply.isTruncated || !self.reply.toolCalls.isEmpty else {
                    throw .interrupted
                }
            } else if !self.parsesReasoning,
                let (reasoning, text) = ThinkTags.splitUnopened(self.reply.text, after: self.request.messages)
            {
                self.warnings.append(
                    "the text before a line '</think>' was taken as reasoning; give the model's server a reasoning parser"
                )
                self.reply.removeText()
                self.shownText = RedactedStream()
                self.emit(.reset)
                try self.take(ReplyDelta(text: text, reasoning: reasoning))
            }
        }
        self.isComplete = true
        self.flush()
    }
}
