internal import MeshAPI
internal import MeshRuns

/// Something that a person has done on an issue or on its pull request.
struct TicketEvent {
    enum Kind: Equatable {
        /// These two concern the channel's label.
        case labeled, unlabeled
        case closed, reopened
        case comment
        case review(Verdict)
        /// A review's comment on some lines, with the diff that ends in them.
        case remark(path: String, lines: ClosedRange<Int>?, diff: String)
    }

    enum Verdict { case approves, requestsChanges, comments }

    var kind: Kind
    var id: Int
    var author: String
    /// In the forge's seconds since 1970.
    var time: Int
    var text: String
    var isEdited: Bool
    /// The number of the issue or pull request.
    var place: Int
    /// Unique within the repository.
    var key: String

    init(_ kind: Kind, _ json: JSONValue, at place: Int) {
        self.kind = kind
        self.id = json["id"]?.integer ?? 0
        self.author = (json["user"]?["login"] ?? json["actor"]?["login"])?.string ?? ""
        self.time = (json["submitted_at"] ?? json["created_at"])?.forgeTime ?? 0
        self.text = json["body"]?.string ?? ""
        self.isEdited = json["updated_at"]?.forgeTime ?? 0 > self.time + 1
        self.place = place
        // Each of these has a row of ids of its own.
        let row =
            switch kind {
            case .comment: "comment"
            case .review: "review"
            case .remark: "remark"
            case .labeled, .unlabeled, .closed, .reopened: "event"
            }
        self.key = String(digest(row, String(self.id), String(self.time)).prefix(16))
    }

    /// Nil for the other entries of an issue's timeline.
    init?(inTimeline json: JSONValue, at place: Int, label: String) {
        let isOurs = json["label"]?["name"]?.string?.lowercased() == label.lowercased()
        // GitHub has `event`, and Gitea has `type`.
        switch (json["event"] ?? json["type"])?.string {
        case "comment", "commented": self.init(.comment, json, at: place)
        case "label" where isOurs: self.init(json["body"] == "1" ? .labeled : .unlabeled, json, at: place)
        case "labeled" where isOurs: self.init(.labeled, json, at: place)
        case "unlabeled" where isOurs: self.init(.unlabeled, json, at: place)
        case "close", "closed": self.init(.closed, json, at: place)
        case "reopen", "reopened": self.init(.reopened, json, at: place)
        default: return nil
        }
    }

    /// Nil for a review that has only been requested, or that its author has not submitted yet.
    init?(review json: JSONValue, at place: Int) {
        switch json["state"]?.string?.uppercased() {
        case "APPROVED": self.init(.review(.approves), json, at: place)
        case "REQUEST_CHANGES", "CHANGES_REQUESTED": self.init(.review(.requestsChanges), json, at: place)
        case "COMMENT", "COMMENTED", "DISMISSED": self.init(.review(.comments), json, at: place)
        default: return nil
        }
    }

    /// Whether a person has written it. It does not read the text, which may be an outsider's.
    var isWritten: Bool {
        switch self.kind {
        case .labeled, .unlabeled, .closed, .reopened: false
        case .review(.requestsChanges): true
        case .comment, .review, .remark: !self.text.isEmpty && !PostedComment.isOwn(self.text)
        }
    }

    /// Whether it tells the agent something. A bare approval asks for nothing.
    var isMessage: Bool {
        guard self.isWritten, TicketAnswers.Command(self) == nil else { return false }
        return self.kind == .review(.requestsChanges) || !VisibleText.of(self.text).allSatisfy(\.isWhitespace)
    }
}
