internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshServices
internal import NIOHTTP1

/// Answers the questions of a ticket's runs with the commands that people write in its comments.
struct TicketAnswers {
    /// `/approve CODE`, `/reject CODE` or `/answer CODE`, with any text after it.
    struct Command {
        enum Verb: String { case approve, reject, answer }

        var verb: Verb
        var code: String
        private var markdown: String

        var text: String { VisibleText.of(self.markdown) }

        /// Nil for any other event.
        init?(_ event: TicketEvent) {
            guard event.kind == .comment, event.isWritten else { return nil }
            // A reply may begin with a quotation of the question.
            let lines = event.text.markdownLines.drop { $0.hasPrefix(">") || $0.allSatisfy(\.isWhitespace) }
            let words = lines.joined(separator: "\n").split(maxSplits: 2, whereSeparator: \.isWhitespace)
            guard let first = words.first, first.hasPrefix("/"),
                let verb = Verb(rawValue: first.dropFirst().lowercased())
            else { return nil }
            self.verb = verb
            self.code = words.dropFirst().first?.lowercased() ?? ""
            self.markdown = String(words.dropFirst(2).first?.drop(while: \.isWhitespace) ?? "")
        }
    }

    private let ticket: Ticket

    init(_ ticket: Ticket) { self.ticket = ticket }

    /// It names one question of one run, and cannot be known before that is asked.
    static func code(of question: Question, mark: String) -> String {
        String(digest(mark, question.run, question.id).prefix(8))
    }

    /// The approvers of a question that are people on this forge, without their prefix.
    static func approvers(of question: Question, on kind: ForgeSettings.Kind) -> [String] {
        (question.approvers ?? []).filter { $0.hasPrefix("\(kind):") }.map {
            $0.dropFirst("\(kind):".count).lowercased()
        }
    }

    func take(from events: [TicketEvent]) async throws {
        for event in events where !self.ticket.record.seen.contains(event.key) {
            guard let command = Command(event) else { continue }
            if try await !self.obey(command, of: event), self.ticket.source.forge.admits(event.author),
                event.kind == .comment
            {
                // A reaction tells the person at once, and a second one changes nothing.
                _ = try? await self.ticket.client.send(
                    .POST, "/issues/comments/\(event.id)/reactions", ["content": "confused"])
            }
            self.ticket.record.seen.insert(event.key)
        }
    }

    /// Returns false if the command has answered nothing.
    private func obey(_ command: Command, of event: TicketEvent) async throws -> Bool {
        let service = self.ticket.service
        let person = Caller(id: "\(self.ticket.source.forge.kind):\(event.author)", role: .approver)
        var refusal = "no open question has that code"
        var asking: Int?
        for (index, entry) in self.ticket.record.runs.enumerated() {
            guard let run = try await service.find(service.latest(of: self.ticket.id(of: entry))) else { continue }
            if !run.questions.isEmpty { asking = index }
            guard
                let question = run.asked.values.first(where: {
                    Self.code(of: $0, mark: entry.comment.mark) == command.code
                })
            else { continue }
            guard run.questions.contains(where: { $0.id == question.id }) else {
                // The node may have died just after it had recorded this very answer.
                let result = try await service.actors.history(of: question.run)?.steps[question.step]?.end?.result
                if result?.value["credential"]?.string == person.id,
                    result?.value["input"] == self.input(command, to: question)
                {
                    return true
                }
                continue
            }
            do {
                // Other people can edit a comment too.
                guard !event.isEdited else { throw MeshError(.invalidArgument, "its comment was edited") }
                let answer = try self.answer(command, to: question, by: event.author, sender: entry.sender)
                _ = try await service.engine.service(for: person).questions.commit(answer, to: question, of: run)
                self.ticket.record.runs[index].refusal = nil
                return true
            } catch let error as MeshError where [.invalidArgument, .conflict, .tooLarge].contains(error.code) {
                refusal = error.message
                break
            }
        }
        if let asking, self.ticket.source.forge.admits(event.author) {
            let note = "The command of \(event.author) was not taken: \(refusal)."
            self.ticket.record.runs[asking].refusal = QuietText(participants: []).of(note)
        }
        return false
    }

    private func input(_ command: Command, to question: Question) -> JSONValue {
        command.verb == .answer ? question.input(from: command.text) : .bool(command.verb == .approve)
    }

    private func answer(_ command: Command, to question: Question, by login: String, sender: String) throws(MeshError)
        -> Answer
    {
        let forge = self.ticket.source.forge
        let isSender = login.lowercased() == sender.lowercased()
        // Anybody may be able to comment, so a pattern matches only the channel's users.
        let isNamed = Self.approvers(of: question, on: forge.kind).contains {
            $0 == login.lowercased() || forge.admits(login) && Caller.matches(login.lowercased(), $0)
        }
        guard isSender && question.isForEndUser == true || isNamed && !(isSender && question.excludesOwner == true)
        else {
            throw MeshError(.invalidArgument, "that person may not answer this question")
        }
        let comment = command.verb == .answer || command.text.isEmpty ? nil : command.text
        return Answer(self.input(command, to: question), by: "\(forge.kind):\(login)", comment: comment)
    }
}
