internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns

/// Writes the comments of one run.
///
/// A forge notifies people of a new comment, and not of an edit. So each question and the run's end get a comment of
/// their own, and the run's first comment is edited to show its progress.
struct RunComments {
    private typealias Place = WritableKeyPath<TicketRecord, PostedComment>

    private let ticket: Ticket
    private let index: Int
    private let id: String
    let text: CommentText

    /// `id` is the latest run of the ticket's entry at `index`.
    init(of id: String, at index: Int, in ticket: Ticket) {
        self.ticket = ticket
        self.index = index
        self.id = id
        self.text = CommentText(run: id, of: ticket, sender: ticket.record.runs[index].sender)
    }

    private var entry: TicketRecord.Run { self.ticket.record.runs[self.index] }
    private var progress: Place { \.runs[self.index].comment }

    func showProgress(of record: RunRecord) async throws {
        _ = try await self.ticket.show(self.text.progress(of: record), in: self.progress)
        guard !self.entry.announcements.isEmpty, let run = try await self.ticket.service.find(self.id) else { return }
        try await self.closeQuestions(of: run)
    }

    func showQuestions(of run: RunHistory) async throws {
        let isPrivate = try await self.isPrivate()
        // The first comment stands above the questions. Once it exists, they do not wait for its edit.
        if self.entry.comment.shown == nil { _ = try await self.ticket.show(self.text.waiting, in: self.progress) }
        for question in run.questions.prefix(CommentText.questionsMax) {
            let text = self.text.asking(question, of: self.entry, showsPrompt: isPrivate)
            _ = try await self.ticket.show(text, in: self.announcement(of: self.code(of: question)))
        }
        _ = try await self.ticket.show(self.text.waiting, in: self.progress)
        try await self.closeQuestions(of: run)
    }

    /// Returns false if an earlier post may still appear. `run` is nil if it was deleted.
    func showEnd(_ text: String, of run: RunHistory?) async throws -> Bool {
        if planted(.editedEnd) { return try await self.ticket.show(text, in: self.progress) }
        // The run that has taken a message announces the outcome.
        guard run?.record.joined == nil else { return try await self.ticket.show(text, in: self.progress) }
        guard try await self.ticket.show(text, in: self.announcement(of: "end " + self.id)) else { return false }
        if let run { try await self.closeQuestions(of: run) }
        return try await self.ticket.show(self.text.ended, in: self.progress, mayPost: false)
    }

    /// Takes the invitation out of the comments of questions that are no longer open.
    private func closeQuestions(of run: RunHistory) async throws {
        let open = run.end == nil ? run.questions.map(self.code) : []
        for subject in self.entry.announcements.map(\.subject)
        where !subject.hasPrefix("end ") && !open.contains(subject) {
            if let question = run.asked.values.first(where: { self.code(of: $0) == subject }) {
                let text = self.text.closed(question, showsPrompt: try await self.isPrivate())
                _ = try await self.ticket.show(text, in: self.announcement(of: subject), mayPost: false)
            }
            self.ticket.record.runs[self.index].announcements.removeAll { $0.subject == subject }
        }
    }

    /// Adds it to the record if it is new. The record is saved, with the comment's mark, before that is posted.
    private func announcement(of subject: String) -> Place {
        let known = self.entry.announcements
        let position = known.firstIndex { $0.subject == subject } ?? known.count
        if position == known.count {
            let added = TicketRecord.Announcement(
                subject: subject, comment: PostedComment(place: self.entry.comment.place))
            self.ticket.record.runs[self.index].announcements.append(added)
        }
        return \.runs[self.index].announcements[position].comment
    }

    private func code(of question: Question) -> String {
        TicketAnswers.code(of: question, mark: self.entry.comment.mark)
    }

    /// The repository may have become public since the last question.
    private func isPrivate() async throws -> Bool { try await self.ticket.client.get("")["private"] == true }
}
