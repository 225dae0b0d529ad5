internal import MeshAPI
internal import MeshCore
internal import Synchronization

/// Finds out that this node's subscribers may have missed a message because its publisher's node did not reach them.
///
/// That node may not know that this one exists, and may never publish again. So a node with subscribers asks the others.
final class SubjectLosses: Sendable {
    private struct Publication {
        var number: Int
        var time: ContinuousClock.Instant
    }

    /// It has no line feed, which tells it from a message. A node of 0.7.0 answers it with nothing.
    private struct Question: Codable {
        var asker: String
    }

    /// It names the latest message that the asker has not confirmed.
    private struct Answer: Codable, Sendable {
        /// It differs after a restart. Nil stands for a member that has not answered.
        var boot: Int?
        var number: Int?
        var ageMilliseconds: Int64 = 0
    }

    private struct State {
        var latest: Publication?
        /// For each member that has ever confirmed a message, the latest one that it has not.
        var missed: [String: Publication?] = [:]
        /// The last answers of the other members.
        var answers: [NodeID: Answer] = [:]
        var nextRound = ContinuousClock.now
        var watchers = 0
    }

    private static let period = Duration.seconds(2)

    private let mesh: any MeshClient
    private let boot = Int.random(in: 0..<1 << 48)
    private let state = Mutex(State())

    init(mesh: any MeshClient) { self.mesh = mesh }

    // MARK: The publisher's node

    func published(confirmedBy nodes: [NodeID]) {
        let confirmed = Set(nodes.map(\.description))
        self.state.withLock { state in
            for node in confirmed where !state.missed.keys.contains(node) { state.missed[node] = .some(state.latest) }
            // The numbers of two boots must differ.
            let latest = Publication(number: (state.latest?.number ?? self.boot) + 1, time: .now)
            state.latest = latest
            for node in Array(state.missed.keys) where !confirmed.contains(node) { state.missed[node] = latest }
        }
    }

    func answer(_ request: [UInt8]) -> [UInt8] {
        guard let question = try? JSON.decode(Question.self, from: request) else { return [] }
        return self.state.withLock { state in
            guard let missed = state.missed[question.asker, default: state.latest] else {
                return JSON.encode(Answer(boot: self.boot))
            }
            let age = (ContinuousClock.now - missed.time).nanoseconds / 1_000_000
            return JSON.encode(Answer(boot: self.boot, number: missed.number, ageMilliseconds: Int64(age)))
        }
    }

    // MARK: The subscriber's node

    /// Runs until the task is cancelled. All tasks share one round of questions in each period, and the one that has asked
    /// reports the time of a loss.
    func watch(service: String, report: (ContinuousClock.Instant) -> Void) async {
        self.state.withLock { $0.watchers += 1 }
        defer {
            self.state.withLock { state in
                state.watchers -= 1
                if state.watchers == 0 { state.answers = [:] }
            }
        }
        repeat {
            let isDue = self.state.withLock { state in
                guard state.nextRound <= .now else { return false }
                state.nextRound = .now + Self.period
                return true
            }
            if isDue, let time = await self.latestNewLoss(service: service) { report(time) }
        } while (try? await Task.sleep(for: Self.period)) != nil
    }

    private func latestNewLoss(service: String) async -> ContinuousClock.Instant? {
        let answers = await withTaskGroup(of: (NodeID, Answer?).self) { tasks in
            let question = JSON.encode(Question(asker: self.mesh.localNode.description))
            for node in self.mesh.members where node != self.mesh.localNode {
                tasks.addTask {
                    let answer = try? await self.mesh.request(question, of: service, on: node, timeout: Self.period)
                    return (node, try? JSON.decode(Answer.self, from: answer ?? []))
                }
            }
            var answers: [NodeID: Answer] = [:]
            for await (node, answer) in tasks { answers[node] = answer ?? Answer() }
            return answers
        }
        guard !Task.isCancelled else { return nil }
        let before = self.state.withLock { exchange(&$0.answers, with: answers) }
        // A node that has gone or restarted cannot say what it has failed to deliver since its last answer.
        for (node, earlier) in before {
            guard let answer = answers[node], earlier.boot == nil || earlier.boot == answer.boot else { return .now }
        }
        let ages = answers.filter { $0.value.number != nil && $0.value.number != before[$0.key]?.number }
        return ages.map(\.value.ageMilliseconds).min().map { .now - .milliseconds(max(0, $0)) }
    }
}
