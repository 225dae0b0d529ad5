internal import MeshAPI
package import MeshJournal
package import MeshRuns

/// The tool with which a model searches and reads what its requests leave out.
package struct RecallTool: Sendable {
    /// A message, or a call with its result.
    private struct Passage {
        var id: String
        var title: String
        var text: String
        /// The request has all of it.
        var isShown: Bool
    }

    package static let name = ToolDescription.recall.name

    private static let pageBytesMax = 8_000
    /// On each side of a match.
    private static let contextBytes = 160
    private static let matchesPerPassage = 4
    private static let exchangesPerRead = 16
    private static let queryWordsMax = 16
    private static let skippedMatchesMax = 10_000

    private let transcript: Transcript
    private let sessionRun: SessionRun
    private let view: Transcript.View

    package init(over transcript: Transcript, model: any ChatModel, in sessionRun: SessionRun) {
        let room = model.room(for: ChatRequest(messages: [])) ?? transcript.refusedWeight
        self.transcript = transcript
        self.sessionRun = sessionRun
        self.view = Transcript.View(room: room, mayRecall: true)
    }

    /// An answer stays well below the size at which a result is shortened.
    private var pageBytes: Int { min(Self.pageBytesMax, self.view.resultBytesMax / 3 * 2) }

    /// Executes the call as a step.
    package func result(of call: ToolCall, key: String) async throws -> ChatMessage {
        let end = try await self.sessionRun.attempt.executeBeside(StepStart(key: key, kind: .recall)) { _ in
            let arguments = (try? JSON.decode(JSONValue.self, from: call.arguments.utf8)) ?? .null
            StepActivity.current?.note(input: arguments)
            return .string(try await self.answer(arguments))
        }
        guard end.error != .canceled else { throw CancellationError() }
        let text = end.error.map { "Error: \($0)" } ?? end.result?.value.text ?? ""
        return ChatMessage(.tool, text, toolCallID: call.id, toolName: call.name)
    }

    private func answer(_ arguments: JSONValue) async throws -> String {
        func given(_ name: String) -> String? {
            arguments[name].flatMap { $0 == .null || $0.text.allSatisfy(\.isWhitespace) ? nil : $0.text }
        }
        guard let offset = Int(given("offset") ?? "0"), offset >= 0 else {
            throw AgentError(.invalidArguments, "offset is a whole number that is not negative")
        }
        if let id = given("id"), let page = try await self.read(id, from: offset) { return page }
        if let query = given("query") { return try await self.search(query, skipping: offset) }
        throw AgentError(
            .invalidArguments,
            given("id").map { "nothing has the id '\($0.prefix(64))'" } ?? "it needs a query or an id",
            hint: "give a query to search")
    }

    private func read(_ id: String, from offset: Int) async throws -> String? {
        var found: Passage?
        try await self.visit { passage in
            if passage.id == id { found = passage }
            return found == nil
        }
        guard let found else { return nil }
        let count = found.text.utf8.count
        let start = min(offset, found.text.utf8.count)
        let end = start + self.pageBytes
        return found.text.slice(bytes: start..<end)
            + (end < count ? "\n[continues at the offset \(end) of \(count)]" : "")
    }

    /// Looks for the query as it is, and otherwise for texts that have all of its words, and then any of them.
    private func search(_ query: String, skipping skipped: Int) async throws -> String {
        let words = query.split(whereSeparator: \.isWhitespace).prefix(Self.queryWordsMax).map {
            Self.folded(String($0))
        }
        var matches: [[String]] = [[], [], []]
        let wanted = min(skipped, Self.skippedMatchesMax) + self.pageBytes / Self.contextBytes + 1
        try await self.visit { passage in
            guard !passage.isShown else { return true }
            let text = Self.folded(passage.text)
            let present = words.filter { text.firstRange(of: $0) != nil }.sorted { $0.count > $1.count }
            guard let longest = present.first else { return true }
            let phrase = Self.folded(query)
            let rank = present.count < words.count ? 2 : text.firstRange(of: phrase) == nil ? 1 : 0
            if matches[rank].count < wanted {
                matches[rank] += Self.excerpts(of: passage, around: rank == 0 ? phrase : longest, in: text)
            }
            return matches[0].count < wanted
        }
        let found = (matches.first { !$0.isEmpty } ?? []).dropFirst(skipped)
        guard !found.isEmpty else { return "Nothing that is left out matches. Try fewer or other words." }
        var bytes = 0
        let page = found.prefix { excerpt in
            defer { bytes += excerpt.utf8.count }
            return bytes == 0 || bytes + excerpt.utf8.count <= self.pageBytes
        }
        let more = page.count < found.count ? ["[older matches follow at the offset \(skipped + page.count)]"] : []
        return (page + more).joined(separator: "\n\n")
    }

    private static func excerpts(of passage: Passage, around term: [UInt8], in text: [UInt8]) -> [String] {
        var excerpts = [String]()
        var start = 0
        while excerpts.count < Self.matchesPerPassage, start < text.count,
            let match = text[start...].firstRange(of: term)
        {
            let range = max(0, match.lowerBound - Self.contextBytes)..<match.upperBound + Self.contextBytes
            let title = "[\(passage.title); id \(passage.id), offset \(range.lowerBound)]\n"
            excerpts.append(title + passage.text.slice(bytes: range))
            start = range.upperBound
        }
        return excerpts
    }

    /// In lower case, with every character at its original offset.
    private static func folded(_ text: String) -> [UInt8] {
        let lower = Array(text.lowercased().utf8)
        return lower.count == text.utf8.count ? lower : text.utf8.map { 0x41...0x5A ~= $0 ? $0 | 0x20 : $0 }
    }

    /// Passes what the model could have seen to `body`, newest first, while that returns true.
    private func visit(_ body: (Passage) -> Bool) async throws {
        let transcript = self.transcript
        let shown = transcript.shown(in: self.view).messages
        let sizes = Dictionary(shown.map { ($0.place, $0.chat.content.utf8.count) }) { first, _ in first }
        func passages(_ messages: [ExchangeMessage]) -> [Passage] {
            messages.rounds.flatMap { round -> [Passage] in
                let said = round.filter { $0.chat.role != .tool && $0.chat.role != .system && $0.mark != .unchecked }
                return said.filter { !$0.chat.content.isEmpty }.map {
                    Passage(
                        id: $0.place.id, title: $0.chat.role.rawValue, text: $0.chat.content,
                        isShown: sizes[$0.place] == $0.chat.content.utf8.count)
                }
                    + round.calls.filter { $0.call.name != Self.name }.map { call, result in
                        Passage(
                            id: call.id, title: "result of \(call.name)",
                            text: "\(result.chat.content)\n\nThe call was: \(call.name) \(call.arguments)",
                            isShown: sizes[result.place] == result.chat.content.utf8.count)
                    }
            }
        }
        var range = transcript.session
        let supplied = transcript.earlier.filter { $0.place.exchange >= range.upperBound }
        guard passages(supplied + transcript.own).reversed().allSatisfy(body), !range.isEmpty,
            let conversation = try await self.sessionRun.conversation()
        else { return }
        while !range.isEmpty {
            let batch = range.suffix(Self.exchangesPerRead)
            for entry in try await conversation.entries(in: batch).entries.reversed() {
                guard passages(try await conversation.load(entry).messages).reversed().allSatisfy(body) else { return }
            }
            range = range.dropLast(Self.exchangesPerRead)
        }
    }
}
