/// What the channel knows about an issue and its pull requests. This is a stored format.
struct TicketRecord: Codable, Equatable, Sendable {
    /// Digests of the issue's title and body.
    struct Texts: Codable, Equatable, Sendable {
        /// As they were last read before a label that is still to be handled.
        var seen: String?
        /// As a member has labeled them.
        var accepted: String?
        /// As the session's conversation has them.
        var sent: String?

        private enum CodingKeys: String, CodingKey { case seen, accepted, sent }
    }

    /// A further comment of a run, which is posted so that people are notified.
    struct Announcement: Codable, Equatable, Sendable {
        /// The code of a question, or `end` with the id of a run.
        var subject: String
        var comment: PostedComment

        private enum CodingKeys: String, CodingKey { case subject, comment }
    }

    /// A run that the channel has started, or is about to start.
    struct Run: Codable, Equatable, Sendable {
        /// A start that was tried may still take effect, so it is completed even if the run is then canceled.
        enum Start: String, Codable, Sendable { case untried, tried, revoked }

        /// The key of the event for which it starts.
        var event: String
        var sender: String
        /// Nil once the run has started.
        var input: String?
        var start = Start.untried
        /// The keys of the messages in its input.
        var messages: Set<String>
        /// It shows the run's progress.
        var comment: PostedComment
        /// What its comment says about a command that has not answered its question.
        var refusal: String?
        /// What its comment says about the pull request.
        var proposal: String?
        /// The run whose end the comment shows. A retry may follow it.
        var ended: String?
        /// The stored form of `announcements`.
        var announced: [Announcement]?
        /// True if its input lacks the issue's text. Nil if it has that text, or may have it.
        var omitsIssue: Bool?

        private enum CodingKeys: String, CodingKey {
            case event, sender, input, start, messages, comment, refusal, proposal, ended, announced, omitsIssue
        }

        var announcements: [Announcement] {
            get { self.announced ?? [] }
            set { self.announced = newValue.isEmpty ? nil : newValue }
        }
    }

    /// A comment of the channel that belongs to no run.
    struct Notice: Codable, Equatable, Sendable {
        var text: String
        var comment: PostedComment

        private enum CodingKeys: String, CodingKey { case text, comment }
    }

    struct Branch: Codable, Equatable, Sendable {
        /// Its head before the first run, or when a run last completed. It is empty if there was no such branch.
        var head: String?
        /// Its checks are read until then, in the mesh's milliseconds.
        var watchedUntil: UInt64?
        /// The keys of the failed checks of its head that have been handled, and one key for that head itself.
        var failures: Set<String> = []
        /// How often checks have failed since a member wrote, or a commit passed them.
        var failuresInARow = 0
        /// The head, if all its checks so far have passed.
        var passed: String?
        /// When a request for a pull request was sent whose outcome is unknown.
        var proposedAt: UInt64?

        private enum CodingKeys: String, CodingKey {
            case head, watchedUntil, failures, failuresInARow, passed, proposedAt
        }
    }

    var title = ""
    var url = ""
    /// The key of the member's label that was handled last.
    var grant: String?
    /// The issue is open and has a member's label.
    var isActive = false
    var texts = Texts()
    /// The keys of the events that can no longer start or cancel a run.
    var seen: Set<String> = []
    /// The keys of the members' messages that go to the model with the next run.
    var unsent: Set<String> = []
    /// The number of other people's comments of which the model has been told.
    var othersCount = 0
    /// The logins that a comment may mention.
    var participants: Set<String> = []
    var pulls: Set<Int> = []
    var branch = Branch()
    /// The oldest comes first.
    var runs: [Run] = []
    var notices: [Notice] = []
    /// When the record began, in the forge's seconds. An earlier record may have handled the events before that.
    var since: Int?
    /// The time of the ticket's last change or event.
    var latest: Int?
    /// It replaces `since` for the pull requests that could not be read when the record began.
    var pullsSince: [Int: Int]?

    private enum CodingKeys: String, CodingKey {
        case title, url, grant, isActive, texts, seen, unsent, othersCount, participants, pulls, branch, runs, notices
        case since, latest, pullsSince
    }

    var openRuns: [Run] { self.runs.filter { $0.ended == nil } }
    var hasWork: Bool { !self.runs.isEmpty || !self.notices.isEmpty || self.branch.watchedUntil != nil }

    func isOld(_ event: TicketEvent) -> Bool { event.time < self.pullsSince?[event.place] ?? self.since ?? .min }

    /// The session lacks the run's input, so the next run brings it again.
    mutating func takeBack(_ run: Run) {
        self.unsent.formUnion(run.messages)
        if run.omitsIssue != true { self.texts.sent = nil }
    }
}
