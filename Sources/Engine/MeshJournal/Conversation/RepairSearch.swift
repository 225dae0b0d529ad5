package import MeshAPI
internal import MeshRuns

/// Chooses what to leave out of a request that a provider has refused, the smallest part first.
///
/// A part that a refusal names stays out. A guess is taken back before the next one, so it costs nothing if it is wrong.
package struct RepairSearch {
    static let repairsMax = 3

    private let transcript: Transcript
    private let view: Transcript.View
    /// The ids of this run's calls that are effects.
    private let effects: Set<String>
    /// The run can go on without a file of its user's message, because its workspace has that file.
    private let hasWorkspace: Bool
    private var named: [Omission] = []
    private var tried: [[Omission]] = []

    package init(in transcript: Transcript, view: Transcript.View, effects: Set<String>, hasWorkspace: Bool) {
        self.transcript = transcript
        self.view = view
        self.effects = effects
        self.hasWorkspace = hasWorkspace
    }

    /// What to leave out after this refusal of the latest request. Nil if no further repair can help.
    package mutating func next(after refusal: Refusal) -> [Omission]? {
        guard self.tried.count < Self.repairsMax else { return nil }
        let layout = self.transcript.omitting(self.tried.last ?? []).layout(in: self.view)
        let shown = self.transcript.shownMessages
        let targets = refusal.parts.compactMap { part -> (message: ExchangeMessage, file: String?)? in
            guard layout.indices.contains(part.message), let place = layout[part.message].place else { return nil }
            return shown.first { $0.place == place }.map { ($0, part.file) }
        }
        let pointed = targets.flatMap { message, file in
            file == nil ? self.content(of: [message]) : self.files(of: [message], named: file)
        }
        // The refusal is about what the user has sent in this run.
        if pointed.isEmpty, !targets.isEmpty { return nil }
        let fresh = pointed.filter { !self.named.contains($0) }
        if fresh.count == 1 { self.named += fresh }
        var guesses = fresh.count == 1 ? [[]] : Self.halves(of: fresh) + self.guesses(at: refusal.cause, in: shown)
        if self.tried.count == Self.repairsMax - 1 { guesses = [] }
        let isAboutFile = refusal.cause == .file
        let last = self.lastResort(in: shown, includesTalk: !self.transcript.hasReply && !isAboutFile)
        guesses.append(isAboutFile ? last + self.files(of: shown.filter(self.transcript.isPinned)) : last)
        let sent = ([[]] + self.tried).map(self.messages)
        guard let next = guesses.map({ self.named + $0 }).first(where: { !sent.contains(self.messages(without: $0)) })
        else { return nil }
        self.tried.append(next)
        return next
    }

    private func messages(without omissions: [Omission]) -> [ChatMessage] {
        self.transcript.omitting(omissions).layout(in: self.view).map(\.chat)
    }

    /// The provider has taken all before the model's latest reply, so the fault is likely in that reply or after it.
    private func guesses(at cause: Refusal.Cause, in shown: [ExchangeMessage]) -> [[Omission]] {
        let newest = shown.sinceLatestReply
        if cause == .file {
            let all = self.files(of: shown.reversed())
            let suspects = self.files(of: newest)
            return Self.halves(of: suspects.isEmpty ? all : suspects) + [all]
        }
        let replies = self.content(of: newest.filter { $0.chat.role == .assistant })
        let others = self.content(of: newest.filter { $0.chat.role != .assistant }.sorted(by: Self.isHeavier))
        var guesses = cause == .call || others.isEmpty ? [replies] : []
        if self.transcript.hasReply { return guesses + Self.halves(of: others) + [others + replies] }
        // A run's first request also has parts that no earlier one had.
        guesses.append(others)
        if !self.transcript.recalled.isEmpty { guesses.append([Omission(part: .recalled, place: Self.nowhere)]) }
        return guesses + [self.lastResort(in: shown, includesTalk: false), [Omission(part: .cut, place: Self.nowhere)]]
    }

    /// All results and files. An effect keeps its call, and the ends of its result unless that is new.
    ///
    /// - Parameter includesTalk: also all that the model has written. It is the only way out after a change of provider.
    private func lastResort(in shown: [ExchangeMessage], includesTalk: Bool) -> [Omission] {
        let newest = shown.sinceLatestReply
        let older = shown.dropLast(newest.count)
        var omissions = self.files(of: shown.filter { !self.transcript.isPinned($0) }) + self.content(of: newest)
        for message in older where message.isResult && !includesTalk {
            omissions.append(self.omission(self.isEffect(message) ? .details : .content, of: message))
        }
        if includesTalk {
            omissions += self.content(of: older.filter { $0.chat.role != .user || $0.mark != nil })
            omissions.append(Omission(part: .recalled, place: Self.nowhere))
        }
        // No request has had a cut that was made in this step.
        if includesTalk || self.transcript.isCutNew { omissions.append(Omission(part: .cut, place: Self.nowhere)) }
        return omissions
    }

    private func content(of messages: [ExchangeMessage]) -> [Omission] {
        messages.filter { !self.transcript.isPinned($0) && !$0.standsForAnswer }.map { self.omission(.content, of: $0) }
    }

    /// The largest come first.
    private func files(of messages: [ExchangeMessage], named name: String? = nil) -> [Omission] {
        var found: [(size: Int, omission: Omission)] = []
        for message in messages where self.hasWorkspace || !self.transcript.isPinned(message) {
            let gone = (self.transcript.omitted[message.place] ?? []).compactMap(\.file)
            for (index, file) in (message.chat.files ?? []).enumerated()
            where !gone.contains(index) && (name == nil || name == file.blob ?? file.name) {
                var omission = self.omission(.file, of: message)
                omission.file = index
                found.append((file.size, omission))
            }
        }
        return found.sorted { $0.size > $1.size }.map(\.omission)
    }

    private func omission(_ part: Omission.Part, of message: ExchangeMessage) -> Omission {
        Omission(
            part: part, place: message.place, call: message.callReference, isEffect: self.isEffect(message) ? true : nil
        )
    }

    private func isEffect(_ message: ExchangeMessage) -> Bool {
        if let calls = message.chat.toolCalls {
            let ids = calls.map(\.id)
            let results = message.place.exchange == self.transcript.position ? [] : self.transcript.earlier
            return !self.effects.isDisjoint(with: ids)
                || results.contains { $0.mark == .effect && ids.contains($0.chat.toolCallID ?? "") }
        }
        return message.mark == .effect || self.effects.contains(message.chat.toolCallID ?? "")
    }

    /// The place of the parts that are no messages.
    private static let nowhere = Place(exchange: 0, message: 0)

    private static func isHeavier(_ left: ExchangeMessage, _ right: ExchangeMessage) -> Bool {
        left.chat.weight > right.chat.weight
    }

    private static func halves(of parts: [Omission]) -> [[Omission]] {
        [Array(parts.prefix((parts.count + 1) / 2)), Array(parts.suffix(parts.count / 2))].filter { !$0.isEmpty }
    }
}

extension Transcript {
    /// The model has answered a request of this run.
    package var hasReply: Bool { self.own.contains { $0.chat.role == .assistant } }

    /// The session's latest run has failed because a provider has refused its request.
    package var followsRefusal: Bool {
        let codes: [AgentError.Code] = [
            .modelRequestRejected, .modelContentFiltered, .modelUnsupportedInput, .modelAllProvidersFailed,
        ]
        return self.earlier.sinceLatestReply.contains { message in
            codes.contains { message.chat.content == "[failed: \($0.rawValue)]" }
        }
    }

    package func omitting(_ omissions: [Omission]) -> Transcript {
        var transcript = self
        transcript.omit(omissions)
        return transcript
    }
}

extension ExchangeMessage {
    /// The node has written it for a run that has no answer.
    fileprivate var standsForAnswer: Bool {
        self.chat.role == .assistant && self.isTalk
            && (self.chat.content == "[canceled]" || self.chat.content.hasPrefix("[failed: "))
    }
}

extension [ExchangeMessage] {
    /// The model's latest reply, and all after it.
    fileprivate var sinceLatestReply: [ExchangeMessage] {
        Array(self[(self.lastIndex { $0.chat.role == .assistant && !$0.standsForAnswer } ?? 0)...])
    }
}
