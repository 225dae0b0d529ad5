package import MeshRuns

// Where to cut. Cuts are seldom and deep, because a provider's cache holds only until the next one.
extension Transcript {
    /// Percentages of the free room, which is what the parts that are never cut leave of the model's room.
    package enum Share {
        /// A cut is due above this.
        package static let full = 80
        /// What a cut leaves of the rounds, and how much of that questions and answers may take from tool calls.
        static let (rounds, talk) = (24, 18)
        /// The model is working on the newest round, or on a follow-up to the newest answer. They stay up to this.
        static let newest = 60
        package static let summary = 10
        package static let index = 6
        /// Of the room that the other fixed parts leave. Above it, the oldest loaded skills give way.
        static let skills = 75
    }

    package static let summaryBytesMax = 16_000
    package static let indexBytesMax = 8_000
    /// So that the model still sees what it has asked for.
    private static let resultBytesMin = 128

    /// The weight of what no cut removes.
    package func fixedWeight(of template: ChatRequest) -> Int {
        var request = template
        request.messages = self.opening + self.recalledMessages + self.own.filter(self.isPinned).map(\.chat)
        return request.weight
    }

    /// The next cut, still with the summary and the index of the last. It leaves about 40% of `free`.
    ///
    /// The newest round comes first, then earlier questions and answers, and then the other rounds, newest first.
    package func cut(toFit free: Int, in view: View) -> Cut {
        func weight(_ messages: [ExchangeMessage]) -> Int { messages.reduce(0) { $0 + $1.chat.weight } }
        var rounds = self.shown(in: view).messages.filter { !self.isPinned($0) }.rounds
        var cut = self.cut(at: self.nextPlace, talkStart: self.position)
        var left = free * Share.rounds / 100
        var newestLeft = free * Share.newest / 100
        var isClosed = false
        if let last = rounds.last, last[0].place.exchange == self.position {
            rounds.removeLast()
            let whole = weight(last)
            let resultCount = max(1, last.count - 1)
            let each = (left - last[0].chat.weight) / resultCount
            if whole <= free * Share.newest / 100 {
                cut.end = last[0].place
                left -= whole
                newestLeft -= whole
                if self.cut?.end == cut.end { cut.resultBytesMax = self.cut?.resultBytesMax }
            } else if each >= Self.resultBytesMin {
                cut.end = last[0].place
                cut.resultBytesMax = each
                left = 0
                isClosed = true
                newestLeft -= free * Share.rounds / 100
            } else {
                isClosed = true
            }
        }
        let talk = rounds.map { $0[0] }.filter { $0.isTalk && $0.place.exchange < self.position }
        var talkLeft = talk.count == rounds.count ? max(left, free * Share.talk / 100) : free * Share.talk / 100
        for (position, messages) in Dictionary(grouping: talk, by: \.place.exchange).sorted(by: { $0.key > $1.key }) {
            guard case let cost = weight(messages), cost <= max(talkLeft, newestLeft) else { break }
            cut.talkStart = position
            talkLeft -= cost
            left -= cost
            newestLeft = 0
        }
        for round in rounds.reversed() where !isClosed {
            let place = round[0].place
            let isKept = round[0].isTalk && round[0].place.exchange < self.position
            guard place.exchange >= cut.talkStart, isKept || weight(round) <= left else { break }
            if !isKept { left -= weight(round) }
            if cut.resultBytesMax == nil { cut.end = place }
        }
        guard let last = self.cut else { return cut }
        (cut.end, cut.talkStart) = (max(cut.end, last.end), max(cut.talkStart, last.talkStart))
        if cut.end == last.end { cut.resultBytesMax = cut.resultBytesMax ?? last.resultBytesMax }
        return cut
    }

    /// The cut without the oldest loaded skills, which the model can load again. Nil if they all have room.
    ///
    /// The last one goes only after a refusal, and only if an earlier run has loaded it. This run would load it again.
    package func cut(unloadingSkillsFor template: ChatRequest, in view: View, wasRefused: Bool) -> Cut? {
        guard let room = view.room, var cut = self.cut else { return nil }
        func bytes(_ line: Cut.Line) -> Int? { line.skill.flatMap { self.skills[$0]?.utf8.count } }
        let loaded = cut.index.indices.filter { bytes(cut.index[$0]) != nil }
        guard !loaded.isEmpty else { return nil }
        let total = cut.index.compactMap(bytes).reduce(0, +)
        let share = (room - self.fixedWeight(of: template) + total) * Share.skills / 100
        let overflow = self.request(template, in: view).weight - room
        let own = self.own.flatMap { $0.chat.toolCalls ?? [] }.compactMap(\.skill)
        var freed = 0
        for position in loaded {
            let line = cut.index[position]
            let mayLastGo = wasRefused && freed < overflow && !own.contains(line.skill ?? "")
            guard position == loaded.last ? mayLastGo : freed < max(overflow, total - share) else { break }
            freed += bytes(line) ?? 0
            cut.index[position] = line.unloaded
        }
        return freed > 0 ? cut : nil
    }

    /// The cut that leaves the last `kept` exchanges, if more than `limit` are shown.
    package func cut(keeping kept: Int, above limit: Int) -> Cut? {
        let positions = Set(self.earlier.filter(self.shows).map(\.place.exchange)).sorted()
        guard positions.count > limit else { return nil }
        let start = positions.suffix(kept).first ?? self.position
        let end = Place(exchange: start, message: 0)
        guard var last = self.cut, last.end > end else { return self.cut(at: end, talkStart: start) }
        last.talkStart = start
        return last
    }

    private func cut(at end: Place, talkStart: Int) -> Cut {
        Cut(
            floor: self.session.lowerBound, end: end, talkStart: talkStart, summary: self.summary,
            index: self.cut?.index ?? [], unlisted: self.cut?.unlisted ?? 0)
    }

    package func applying(_ cut: Cut) -> Transcript {
        var transcript = self
        transcript.cut = cut
        return transcript
    }

    /// The messages that are shown now, and no longer after the cut.
    package func covered(by cut: Cut) -> [ExchangeMessage] {
        let next = self.applying(cut)
        return (self.earlier + self.own).filter { self.shows($0) && !next.shows($0) }.map(self.repaired)
    }

    /// The lines for the index. `effects` has the ids of this run's calls that were approved or are marked `once`.
    package static func lines(for covered: [ExchangeMessage], effects: Set<String>) -> [Cut.Line] {
        covered.rounds.flatMap { round -> [Cut.Line] in
            // The note of a rewind is a list of effects.
            guard round[0].mark != .note else {
                return round[0].notedEffects.map { Cut.Line(text: $0, isEffect: true) }
            }
            return round.calls.filter { $0.call.name != ToolDescription.recall.name }.map { call, result in
                let text = result.chat.content
                let isEffect = result.mark == .effect || effects.contains(call.id)
                return Cut.Line(
                    id: call.id, text: call.line(withResult: text, isEffect: isEffect) + " (id \(call.id.prefix(64)))",
                    isEffect: isEffect ? true : nil,
                    skill: text.hasPrefix("Error: ") || text.hasPrefix(Omission.resultNote) ? nil : call.skill)
            }
        }
    }

    /// What the summarizer reads, in at most about `bytesMax`. The longest messages are shortened first.
    package func text(toSummarize covered: [ExchangeMessage], bytesMax: Int) -> String {
        // The user's messages stay in the request, but the work after them makes no sense without them.
        let latest = Dictionary(covered.map { ($0.place.exchange, $0.place) }, uniquingKeysWith: max)
        let places = Set(covered.map(\.place))
        let asked = self.shownMessages.filter { message in
            message.chat.role == .user && !places.contains(message.place)
                && message.place < latest[message.place.exchange] ?? message.place
        }
        let messages = (covered + asked.map(self.repaired)).sorted { $0.place < $1.place }
        var lines = messages.flatMap { message -> [String] in
            let chat = message.chat
            let speaker = chat.role == .tool ? "result of \(chat.toolName ?? "the call")" : chat.role.rawValue
            return (chat.content.isEmpty ? [] : ["\(speaker): \(chat.content)"])
                + (chat.toolCalls ?? []).map { "assistant calls \($0.name): \($0.arguments)" }
        }
        var head = self.summary.isEmpty ? [] : ["Summary so far: " + self.summary.start(bytes: bytesMax / 3)]
        let task = self.own.filter(self.isPinned).map(\.chat.content)
        for (index, text) in task.enumerated() {
            let title = index == 0 ? "The request that the assistant is working on" : "The user has then added"
            let share = index == 0 ? bytesMax / 8 : bytesMax / 8 / (task.count - 1)
            head.append("\(title): " + text.shortened(to: share) { _ in " … " })
        }
        let shortestMax = 40
        var left = max(shortestMax, head.reduce(bytesMax) { $0 - $1.utf8.count })
        lines = lines.suffix(left / shortestMax)
        var limit = Int.max
        for (index, size) in lines.map({ $0.utf8.count + 1 }).sorted().enumerated() {
            guard size * (lines.count - index) <= left else {
                limit = left / (lines.count - index)
                break
            }
            left -= size
        }
        let gap = " … "
        return (head + lines.map { $0.shortened(to: limit - gap.utf8.count - 1) { _ in gap } }).joined(separator: "\n")
    }
}

extension Transcript {
    package func effectLines(for messages: [ExchangeMessage]) -> [Cut.Line] {
        Self.lines(for: messages.map(self.repaired), effects: []).filter { $0.isEffect == true }
    }
}
