internal import MeshAPI
internal import MeshRuns

// What a request tells the model beside the messages. A message keeps its notice until the next cut, so caches stay valid.
extension Transcript {
    private static let repeatsMin = 3
    private static let steeringNotice =
        "\n\n[This message is not new. You have worked on it in the rounds that are left out, so check the summary and "
        + "the list of calls before you act on it.]"

    /// The tools whose calls in the newest round only repeat earlier ones.
    package var repeatedTools: [String] {
        let own = self.shownMessages.filter { $0.place.exchange == self.position }
        let counts = Self.repeats(in: own)
        guard !counts.isEmpty else { return [] }
        return (own.rounds.last ?? []).calls.filter { counts[$0.result.place] != nil }.map(\.call.name)
    }

    /// The texts that follow the content of these messages, which are those that the cut has left.
    func notices(for shown: [ExchangeMessage]) -> [Place: String] {
        var notices = Self.repeats(in: shown).mapValues {
            "\n\n[You have made this call \($0) times, with the same arguments and the same result. Unless you are "
                + "waiting for a change, try something else, or give your answer.]"
        }
        var next = self.nextPlace
        var precedesGap = false
        for message in shown.reversed() {
            let isFollowed = next == Place(exchange: message.place.exchange, message: message.place.message + 1)
            precedesGap = message.run != nil && (precedesGap || !isFollowed)
            if precedesGap, let cut = self.cut, message.place < cut.end { notices[message.place] = Self.steeringNotice }
            next = message.place
        }
        return notices
    }

    /// How often each result has come without anything new in between, if that is often enough to say so.
    private static func repeats(in messages: [ExchangeMessage]) -> [Place: Int] {
        func identity(_ call: ToolCall) -> String { call.name + " " + call.arguments }
        // Every round comes here, and most conversations repeat no call.
        let made = messages.flatMap { $0.chat.toolCalls ?? [] }.map(identity)
        guard made.count - Set(made).count >= Self.repeatsMin - 1 else { return [:] }
        var latest: [String: ChatMessage] = [:]
        var counts: [String: Int] = [:]
        var repeats: [Place: Int] = [:]
        for round in messages.rounds {
            let calls = round.calls
            if calls.isEmpty { latest = [:] }
            let hasNews = calls.contains { call, result in
                guard let earlier = latest[identity(call)] else { return true }
                return earlier.content != result.chat.content
                    || earlier.files?.map(\.size) != result.chat.files?.map(\.size)
            }
            if hasNews { counts = [:] }
            for key in Set(calls.map { identity($0.call) }) { counts[key, default: 0] += 1 }
            for (call, result) in calls {
                latest[identity(call)] = result.chat
                if let count = counts[identity(call)], count >= Self.repeatsMin { repeats[result.place] = count }
            }
        }
        return repeats
    }
}
