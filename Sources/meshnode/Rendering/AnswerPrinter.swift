internal import MeshAPI
internal import MeshJournal

/// Prints a run's answer on standard output as it streams, and its tools and children on standard error.
struct AnswerPrinter {
    private let run: String
    /// Otherwise only the output is printed, at the end.
    private let streams: Bool
    private let output: ([UInt8]) -> Void
    private let note: (String) -> Void
    /// The step whose text was printed last, what was printed of it, and how much of that is still valid.
    private var step: String?
    private var printed: [UInt8] = []
    private var confirmed = 0
    private var isMidLine = false
    private var warnings: Set<String> = []

    init(
        run: String, streams: Bool = true, output: @escaping ([UInt8]) -> Void = printRaw,
        note: @escaping (String) -> Void = { warn(raw: Style.faint.applied(to: $0, color: Terminal.hasColor)) }
    ) {
        self.run = run
        self.streams = streams
        self.output = output
        self.note = note
    }

    mutating func receive(_ kind: RunEvent.Kind, _ event: RunEvent.Body) {
        let isOwn = event.run == self.run
        let prefix = isOwn ? "" : "\(event.agent): "
        for warning in kind == .step ? event.data["warnings"]?.array ?? [] : []
        where self.warnings.insert(warning.text).inserted {
            self.say(prefix + warning.text)
        }
        switch kind {
        case .chunk where isOwn && self.streams:
            self.add(Array((event.data.string ?? event.data.json + "\n").utf8), of: event.step)
        case .inputRequired where isOwn:
            self.endLine()
            self.say("question \(event.data["id"]?.text ?? ""): \(event.data["prompt"]?.text ?? "")")
        // A retry has kept it, and does not execute it again.
        case .step where event.data["copied"] == true: break
        case .step where ["question", "timeout", "files"].contains(event.data["kind"]?.string ?? ""): break
        case .reset where isOwn && event.step == self.step: self.confirmed = 0
        case .step where ["model", "body", "answer"].contains(event.data["kind"]?.string ?? ""):
            if isOwn, event.step == self.step, event.data["ended"] != .null { self.dropWithdrawn() }
        case .step:
            let name = "\(prefix)\(event.data["kind"]?.text ?? "") \(event.data["name"]?.string ?? event.step ?? "")"
            if event.data["ended"] == .null { self.say(name) }
            if let error = event.data["error"], let message = error["message"]?.string {
                let outcome = StepOutcome(errorCode: error["code"]?.text ?? "")
                self.say(outcome == .canceled ? "\(name) was canceled" : "\(name) \(outcome.rawValue): \(message)")
            }
        case .progress where !Self.isFromNode(event): self.say(prefix + event.data.text)
        case .progress:
            if event.data["truncated"] == true { self.say("\(prefix)the answer was cut at the model's token limit") }
            if let reason = event.data["retry"]?.string {
                // The step repeats it as a warning if it has shortened the conversation.
                self.warnings.insert(reason)
                self.say("\(prefix)\(reason); trying again")
            }
            if let node = event.data["node"]?.string { self.say("\(prefix)interrupted; continuing on \(node)") }
        case .completed where isOwn:
            // An agent need not stream its output.
            if self.step == nil, let output = event.data["output"] { self.write(Array(output.text.utf8)) }
            self.endLine()
            let children = try? JSON.decode(ChildCounts.self, from: JSON.encode(event.data["children"]))
            if let children, children.failed > 0 { self.say("children: \(children.summary(of: self.run))") }
        case .failed where isOwn, .canceled where isOwn:
            self.endLine()
            let traceback = event.data["error"]?["details"]?["traceback"]?.string ?? ""
            for line in traceback.split(separator: "\n") { self.note(printable(String(line))) }
        default: break
        }
    }

    /// A function's own progress may have fields of the same names.
    private static func isFromNode(_ event: RunEvent.Body) -> Bool {
        event.data == ["truncated": true] || event.data["retry"]?.string != nil && event.data["after_ms"] != nil
            || event.step == nil && event.data["node"] != nil
    }

    /// Printed text cannot be taken back. After a reset, text that repeats it is skipped, and other text starts anew.
    private mutating func add(_ chunk: [UInt8], of step: String?) {
        if step != self.step {
            self.endLine()
            self.step = step
            self.printed = []
            self.confirmed = 0
        }
        let repeated = self.printed[self.confirmed...].prefix(chunk.count)
        if !chunk.starts(with: repeated) { self.dropWithdrawn() }
        let fresh = chunk.dropFirst(self.printed.count - self.confirmed)
        self.printed += fresh
        self.confirmed += chunk.count
        self.write(Array(fresh))
    }

    private mutating func dropWithdrawn() {
        guard self.confirmed < self.printed.count else { return }
        self.endLine()
        self.say("the text above was withdrawn; the answer starts again")
        self.printed.removeLast(self.printed.count - self.confirmed)
        self.write(self.printed)
    }

    private mutating func write(_ bytes: [UInt8]) {
        guard !bytes.isEmpty else { return }
        self.output(Array(printableText(String(decoding: bytes, as: UTF8.self)).utf8))
        self.isMidLine = bytes.last != UInt8(ascii: "\n")
    }

    private mutating func endLine() { if self.isMidLine { self.write([UInt8(ascii: "\n")]) } }

    private mutating func say(_ text: String) {
        if Terminal.isInteractive { self.endLine() }
        self.note("[\(printable(text))]")
    }
}
