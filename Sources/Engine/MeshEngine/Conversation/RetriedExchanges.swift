internal import MeshJournal
internal import MeshRuns

/// What the runs that a retry continues have added to the session.
struct RetriedExchanges {
    /// The exchange that the retry replaces, since nothing follows it.
    var last: Conversation.Entry?
    /// The exchanges that stay in the session.
    var others: [Exchange] = []
    /// The session has no other exchange that the retry has not seen.
    var isAlone: Bool

    init(of record: RunRecord, in conversation: Conversation, from position: Int) async throws {
        let runs = Set((record.lineage?.earlier ?? []) + [record.lineage?.forkedFrom].compactMap(\.self))
        let entries = try await conversation.entries(in: min(position, conversation.count)..<conversation.count).entries
        for entry in entries where entry.exchange.run.map(runs.contains) == true {
            let exchange = try await conversation.load(entry)
            if entry.position == conversation.count - 1 {
                self.last = (entry.position, exchange)
            } else {
                self.others.append(exchange)
            }
        }
        self.isAlone = entries.count == (self.last == nil ? 0 : 1)
    }

    /// The retry's rounds that the session lacks, and those of the replaced exchange that the retry has not copied.
    func merging(_ rounds: [ExchangeBuilder.Round]) -> [ExchangeMessage] {
        var stored: [[String]: [[ExchangeMessage]]] = [:]
        for round in self.others.flatMap(\.messages.rounds) {
            for identity in Self.identities(of: round) { stored[identity, default: []].append(round) }
        }
        let copied = Set(rounds.filter(\.isCopied).flatMap { Self.identities(of: $0.messages) })
        let dropped = (self.last?.exchange.messages.rounds ?? []).filter { round in
            let identities = Self.identities(of: round)
            return !identities.isEmpty && copied.isDisjoint(with: identities)
        }
        var replaced: [[String]: [ExchangeMessage]] = [:]
        for round in self.last?.exchange.messages.rounds ?? [] {
            for identity in Self.identities(of: round) { replaced[identity] = round }
        }
        let new = rounds.map { round in
            let round = Self.completing(round, from: replaced)
            let same = round.isCopied ? Self.identities(of: round.messages).flatMap { stored[$0] ?? [] } : []
            return same.isEmpty ? round.messages : Self.news(in: round, since: same.flatMap(\.calls))
        }
        let split = rounds.firstIndex { !$0.isCopied } ?? rounds.endIndex
        return Array(new[..<split].joined()) + dropped.joined() + new[split...].joined()
    }

    /// A retry may end before it reaches a call that the earlier run has begun. The session must not forget that call.
    private static func completing(_ round: ExchangeBuilder.Round, from replaced: [[String]: [ExchangeMessage]])
        -> ExchangeBuilder.Round
    {
        guard round.isCopied,
            let earlier = Self.identities(of: round.messages).reversed().lazy.compactMap({ replaced[$0] }).first,
            earlier.count == round.messages.count
        else { return round }
        var round = round
        for index in round.messages.indices.dropFirst() {
            if round.messages[index].chat.content == CallEntry.notExecuted {
                round.messages[index].chat.content = earlier[index].chat.content
            }
            round.messages[index].mark = round.messages[index].mark ?? earlier[index].mark
        }
        return round
    }

    /// Reduces a round that the session already has to the calls with a new outcome.
    /// The model would mistake the others for repeated calls.
    private static func news(in round: ExchangeBuilder.Round, since stored: [(call: ToolCall, result: ExchangeMessage)])
        -> [ExchangeMessage]
    {
        let notExecuted = CallEntry.notExecuted
        let calls = zip(round.messages[0].chat.toolCalls ?? [], round.messages.dropFirst())
        let new = calls.enumerated().filter { index, pair in
            let (call, result) = pair
            let alike = stored.filter { $0.call.name == call.name && $0.call.arguments == call.arguments }
            let same = alike.filter { $0.call.id == call.id }
            let earlier = (same.isEmpty ? alike : same).map(\.result)
            if result.mark == .effect, earlier.allSatisfy({ $0.mark != .effect }) { return true }
            // An outcome that is still unknown may only be worded differently.
            if round.unsettled.contains(index) { return earlier.allSatisfy { $0.chat.content == notExecuted } }
            return result.chat.content != notExecuted && !earlier.contains { $0.chat.content == result.chat.content }
        }.map(\.element)
        guard !new.isEmpty else { return [] }
        var asking = round.messages[0]
        asking.chat.toolCalls = new.map(\.0)
        return [asking] + new.map(\.1)
    }

    /// Two rounds are the same if they share one of these. The session renames a call whose id another call of the
    /// exchange has, so a call is also known by the time of the model's answer.
    private static func identities(of round: [ExchangeMessage]) -> [[String]] {
        if let run = round[0].run { return [[run]] }
        return (round[0].chat.toolCalls ?? []).flatMap { call in
            [call.id, round[0].time.map { String($0) }].compactMap(\.self).map { [$0, call.name, call.arguments] }
        }
    }
}
