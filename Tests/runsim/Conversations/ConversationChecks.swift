import MeshAPI
import MeshRuns
import MeshStore

@testable import MeshEngine
@testable import MeshJournal

/// Compares what the user, the model and the tools have done with what the session says.
final class ConversationChecks: @unchecked Sendable {
    /// The markers of the messages that the session must have, in order.
    var expected: [String] = []
    /// The markers of the messages that a rewind has removed.
    var removed: Set<String> = []
    /// The markers of the messages that the model has seen.
    private(set) var heard: Set<String> = []
    private unowned let scenario: ConversationScenario

    init(in scenario: ConversationScenario) { self.scenario = scenario }

    func require(_ holds: Bool, _ promise: Promise, _ detail: @autoclosure () -> String) {
        let scenario = self.scenario
        scenario.world.checks.require(holds, promise, "\(detail()) (\(scenario.kind), after \(scenario.user.log))")
    }

    // MARK: The tools and the model

    func executed(_ call: PlannedCall) {
        let about = "\(call.marker) of \(call.tool)"
        self.require(call.isApproved || !call.needsApproval, .approvals, "\(about) was not approved")
        self.require(call.executions.count == 1 || !call.isOnce, .once, about)
        // A crash may repeat an approved call within its run.
        let isInOneRun = call.executions.first == call.executions.last
        self.require(isInOneRun || !call.needsApproval, .approvals, "a retry has repeated \(about)")
    }

    /// Called within the step of a tool that the node executes.
    func toolBegins() {
        guard let step = WaitingStep.current, SessionRun(step.attempt).notes.style == .rounds,
            let state = self.scenario.world.partitions.actors[SystemPath.run(step.attempt.id)]
        else { return }
        var hasStart = false
        var hasReply = false
        var index = 0
        while let line = state[SegmentedLog.key(index)] {
            index += 1
            switch try? JSON.decode(JournalEntry.self, from: line) {
            case .began(let start) where start.key == step.key: hasStart = true
            case .ended(let end) where step.key.hasPrefix(end.key + "/"): hasReply = true
            default: break
            }
        }
        self.require(hasStart && hasReply, .recordedFirst, "\(step.key) of \(step.attempt.id)")
    }

    func heard(_ markers: [String]) {
        self.heard.formUnion(markers)
        self.require(self.removed.isDisjoint(with: markers), .messages, "the model sees a rewound message")
    }

    func missed(_ marker: String) {
        let call = self.scenario.tools.call(in: marker)
        let promise: Promise = call == nil ? .messages : call?.isRewound == true ? .rewinds : .knownEffects
        self.require(false, promise, "the model cannot find \(marker)" + (call.map { " of \($0.tool)" } ?? ""))
    }

    /// Looks for what a provider would refuse, and for a user's message that comes twice.
    func requested(_ messages: [ChatMessage]) {
        func require(_ holds: Bool, _ problem: @autoclosure () -> String) {
            self.require(holds, .validRequests, problem())
        }
        require(messages.map(\.role).prefix(2) == [.system, .user], "no question follows the system prompt")
        require(messages.last?.role != .assistant, "the request ends with an answer")
        var open: [String] = []
        var seen: Set = [""]
        for message in messages.dropFirst() {
            guard message.role != .tool else {
                require(!open.isEmpty && open.removeFirst() == message.toolCallID, "a result has no call")
                continue
            }
            require(open.isEmpty, "a call has no result")
            open = (message.toolCalls ?? []).map(\.id)
            require(message.role != .system && !(message.content.isEmpty && open.isEmpty), "a stray message")
            for name in open + (message.content.hasPrefix("<m") ? [message.content] : []) {
                require(seen.insert(name).inserted, "'\(name.prefix(12))' comes twice")
            }
        }
        require(open.isEmpty, "a call has no result")
    }

    // MARK: The session

    func judge(_ messages: [ChatMessage]) {
        let said = messages.questions
        self.require(said == self.expected, .messages, "the session has \(said), not \(self.expected)")
        let results = messages.results
        for (marker, texts) in results.sorted(by: { $0.key < $1.key }) {
            self.scenario.world.note("the session says of \(marker): \(texts.map { $0.prefix(400) })")
        }
        for call in self.scenario.tools.roots where !call.isRewound { self.judge(call, results[call.marker] ?? []) }
    }

    private func judge(_ call: PlannedCall, _ results: [String]) {
        var about: String { "\(call.marker) of \(call.tool) has \(results.map { $0.prefix(300) })" }
        let stages = results.map(Stage.init)
        let family = Set(call.family.map(\.marker))
        self.require(results.allSatisfy { family.isSuperset(of: $0.markers("t")) }, .ownResults, about)
        let mayBeDone = call.tool == .delegate ? !call.fails : call.tool != .wire && !call.executions.isEmpty
        self.require(mayBeDone || !stages.contains(.done), .ownResults, about)
        // A call comes again only if a retry has another result for it. A worker's tool that was stopped at its question
        // may also become an effect in the retry and be stopped again, and the session then adds it as an effect.
        let hasBecomeEffect = call.tool == .ownAsking && call.isApproved && stages.count { $0 == .uncertain } > 1
        let isRepeated =
            results.count - Set(results).count > (hasBecomeEffect ? 1 : 0) || stages.count { $0 == .done } > 1
        self.require(!isRepeated, .ownResults, "a call comes twice: \(about)")
        self.require(!call.hasActed || stages.contains { $0 != .withoutEffect }, .knownEffects, about)
        if call.tool == .refund, call.needsApproval, !call.isApproved {
            self.require(stages.allSatisfy { $0 == .withoutEffect }, .approvals, "the unapproved \(about)")
        }
        // A sub-agent that has failed by itself has had the time to report.
        if let last = results.last, last.contains(SimulatedModel.failure.message) {
            let listed = Set(last.markers("t"))
            let unlisted = call.inner.filter { inner in
                // A grandchild that was canceled may have given no account.
                let isExcused = inner.tool == .delegate && last.contains("perhaps others")
                return !isExcused && !listed.isSuperset(of: inner.effects.map(\.marker))
            }
            self.require(unlisted.isEmpty, .accounts, "\(unlisted.map(\.marker)) are missing: \(about)")
        }
    }

    /// What a result tells the model.
    private enum Stage {
        case withoutEffect, uncertain, done

        init(_ result: String) {
            let isUncertain = ["may have", "may or may not have"].contains(where: result.contains)
            self = result.hasPrefix("done <") ? .done : isUncertain ? .uncertain : .withoutEffect
        }
    }
}

extension [ChatMessage] {
    /// The markers of the user's messages.
    var questions: [String] { self.filter { $0.role == .user }.flatMap { $0.content.markers("m") } }

    /// The results of each call, by its marker.
    var results: [String: [String]] {
        var found: [String: [String]] = [:]
        for (index, message) in self.enumerated() {
            for call in message.toolCalls ?? [] where call.name != RecallTool.name {
                let result = self[index...].first { $0.toolCallID == call.id }
                found[call.arguments.markers("t").first ?? "", default: []].append(result?.content ?? "")
            }
        }
        return found
    }
}
