internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

// The events for journal entries and live items. The cursor is moved before each event is made, so that a reader can
// resume after any of them.
extension EventReader {
    /// Beyond every position in a live buffer: the rest of the text came from the journal.
    private static let afterAllItems = 1 << 30

    mutating func deliver(_ page: LiveStep.Page, from: Int, of step: RunHistory.Step, in history: RunHistory) {
        if page.first > from { self.reset(step, to: page.first, in: history) }
        for (offset, item) in page.items.enumerated() {
            var position = self.cursor[history.id].steps[step.index] ?? EventCursor.Step()
            position.item = page.first + offset + 1
            position.bytes += item.text?.utf8.count ?? 0
            self.cursor[history.id].steps[step.index] = position
            let chunk = item.text.flatMap { ChunkText.chunks(in: $0, values: step.start.values == true).first }
            let data = chunk ?? item.reasoning.map(JSONValue.string) ?? item.progress ?? .null
            let kind: RunEvent.Kind = item.text != nil ? .chunk : item.reasoning != nil ? .reasoning : .progress
            self.add(kind, data, step: step.start.key, in: history)
        }
    }

    /// Makes the reader's text of the steps that an entry closes equal to the recorded text.
    mutating func settleText(before entry: JournalEntry, in history: RunHistory) {
        switch entry {
        case .accepted, .began, .asked, .settled, .wrote, .earlier, .parted: break
        case .attempt, .finished:
            for step in history.openSteps.compactMap({ history.steps[$0] }) {
                self.reset(step, to: Self.afterAllItems, in: history)
            }
            self.cursor[history.id].steps = [:]
        case .ended(let end):
            guard let step = history.steps[end.key] else { return }
            let text = (end.text ?? "").utf8
            var position = self.cursor[history.id].steps[step.index] ?? EventCursor.Step()
            if position.item < end.firstItem ?? 0 || position.bytes > text.count {
                self.reset(step, to: Self.afterAllItems, in: history)
                position.bytes = 0
            }
            let rest = text.dropFirst(position.bytes)
            let values = step.start.values == true
            for piece in values ? rest.split(separator: 0x0A) : rest.isEmpty ? [] : [rest] {
                position = EventCursor.Step(
                    item: Self.afterAllItems, bytes: position.bytes + piece.count + (values ? 1 : 0))
                self.cursor[history.id].steps[step.index] = position
                let chunk = ChunkText.chunks(in: String(decoding: piece, as: UTF8.self), values: values).first
                self.add(.chunk, chunk ?? .null, step: end.key, in: history)
            }
            self.cursor[history.id].steps[step.index] = nil
        }
    }

    /// `history` includes the entry.
    mutating func deliver(_ entry: JournalEntry, in history: RunHistory) {
        switch entry {
        case .accepted: self.add(.started, JSONValue(encoding: history.view), in: history)
        case .attempt(let attempt):
            guard attempt.number > 1, attempt.wasParked != true else { return }
            self.add(.progress, ["attempt": .integer(attempt.number), "node": .string(attempt.node)], in: history)
        case .began(let start): self.addStep(start.key, in: history)
        case .ended(let end): self.addStep(end.key, in: history)
        case .asked(let question):
            // The question of a descendant is an event of each run up to the root, as their status is.
            self.add(
                .inputRequired, JSONValue(encoding: (history.asked[question.id] ?? question).shown),
                step: question.run == history.id ? question.step : nil,
                in: history)
        case .settled, .wrote, .earlier, .parted: break
        case .finished(let end):
            self.add(
                RunEvent.Kind(rawValue: end.status.rawValue) ?? .failed, JSONValue(encoding: history.view), in: history)
        }
    }

    private mutating func addStep(_ key: String, in history: RunHistory) {
        guard let step = history.steps[key] else { return }
        self.add(.step, JSONValue(encoding: history.view(of: step)), step: key, in: history)
    }

    private mutating func reset(_ step: RunHistory.Step, to item: Int, in history: RunHistory) {
        let position = self.cursor[history.id].steps.updateValue(EventCursor.Step(item: item), forKey: step.index)
        if position?.bytes ?? 0 > 0 { self.add(.reset, .null, step: step.start.key, in: history) }
    }

    private mutating func add(_ kind: RunEvent.Kind, _ data: JSONValue, step: String? = nil, in history: RunHistory) {
        let body = RunEvent.Body(
            run: history.id, agent: history.record.agent, parentRun: history.record.parent?.run,
            parentAgent: history.record.parent?.agent, attempt: history.attempt?.number ?? 0, step: step, data: data)
        self.events.append(RunEvent(kind: kind, cursor: self.cursor.text, body: body))
    }
}
