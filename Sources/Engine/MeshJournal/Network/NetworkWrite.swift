internal import MeshAPI

/// A request of a sandbox that may change something on a server. A stored format, like `JournalEntry`.
///
/// The journal gets it before the server does, and again with the status of the answer.
package struct NetworkWrite: Codable, Sendable {
    /// From 0 within its step.
    package var number: Int
    package var method: String
    package var url: String
    /// What a push updates.
    package var branches: [String]?
    package var status: Int?

    package init(number: Int, method: String, url: String, branches: [String]? = nil, status: Int? = nil) {
        self.number = number
        self.method = method
        self.url = url
        self.branches = branches
        self.status = status
    }

    private enum CodingKeys: String, CodingKey { case number, method, url, branches, status }

    /// For a reader who may know only that something was sent.
    var concealed: NetworkWrite {
        NetworkWrite(number: self.number, method: self.method, url: Concealment.placeholder, status: self.status)
    }

    var text: String { WriteView(self, isInProgress: false).text }

    /// Short enough for an `EffectAccount`.
    var brief: String { self.text.shortened(to: 300) { _ in " … " } }
}

extension [NetworkWrite] {
    /// It must fit into the message of an error.
    private static let noteBytesMax = 2_000
    private static let noteTitle = "network writes: "

    /// A repeated or late entry never takes a status away.
    package mutating func add(_ write: NetworkWrite) {
        guard let index = self.firstIndex(where: { $0.number == write.number }) else {
            return self.insert(write, at: self.count { $0.number < write.number })
        }
        self[index].status = self[index].status ?? write.status
    }

    /// What a model is told. If not all fit, the pushes and those without an answer come first.
    package var note: String {
        var texts = self.map(\.text)
        if texts.reduce(0, { $0 + $1.utf8.count }) > Self.noteBytesMax {
            let places = EffectRank.places(in: texts, bytesMax: Self.noteBytesMax)
            let rest = self.indices.filter { !places.contains($0) }.map { self[$0] }
            let pushes = rest.count { $0.branches != nil }
            texts = places.map { texts[$0] }
            texts.append(
                "and \(rest.count) more, of which \(rest.count { $0.status == nil }) have an unknown outcome"
                    + (pushes > 0 ? " and \(pushes) are pushes" : ""))
        }
        return Self.noteTitle + texts.joined(separator: "; ")
    }

    /// The line of a call's result from its `note` on.
    static func note(in result: String) -> String? {
        guard let found = result.utf8.firstRange(of: "[\(Self.noteTitle)".utf8) else { return nil }
        let line = result.utf8[found.lowerBound...].prefix(Self.noteBytesMax * 5 / 4).prefix { $0 != 0x0A }
        return String(decoding: line, as: UTF8.self)
    }
}

/// The other requests of a step. A stored format, like `JournalEntry`.
package struct NetworkUse: Codable, Sendable {
    /// The number of requests by host.
    package var reads: [String: Int] = [:]
    package var refusals: [String] = []

    package init() {}

    private enum CodingKeys: String, CodingKey { case reads, refusals }
}

/// A write, as the API shows it.
package struct WriteView: Codable, Sendable {
    enum Outcome: String, Codable { case answered, pending, unknown }

    private var method: String
    private var url: String
    private var branches: [String]?
    private var status: Int?
    private var outcome: Outcome

    init(_ write: NetworkWrite, isInProgress: Bool) {
        self.method = write.method
        self.url = write.url
        self.branches = write.branches
        self.status = write.status
        self.outcome = write.status != nil ? .answered : isInProgress ? .pending : .unknown
    }

    package var text: String {
        let action = self.branches.map { "push of \($0.joined(separator: ", ")) to" } ?? self.method
        let unanswered = self.outcome == .pending ? "no answer yet" : "outcome unknown"
        return "\(action) \(self.url): " + (self.status.map { "answered with \($0)" } ?? unanswered)
    }
}
