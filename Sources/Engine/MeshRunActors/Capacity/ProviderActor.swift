internal import MeshAPI
package import MeshCore
package import MeshJournal
internal import MeshRuns
package import MeshStore

/// Keeps a `ProviderBudget`, or the fact that an address has answered.
package struct ProviderActor: CommandActor {
    /// The service on each node that hears of a budget that is no longer free.
    package static let service = "providers"
    /// In milliseconds, from the latest change.
    private static let budgetLifetime: UInt64 = 86_400_000
    private static let answerLifetime: UInt64 = 90 * 86_400_000

    package enum Command: Codable, Sendable {
        case admit(ProviderBudget.Call, Outage.History, within: Double, ProviderBudget.Traffic?)
        case report(ProviderBudget.Report, ProviderBudget.Traffic?)
        case renew(ProviderBudget.Call)
        case noteAnswer, hasAnswered, readOutage, readTrouble, expire
    }

    package struct Answer: Codable, Sendable {
        package var admission: ProviderBudget.Admission?
        package var history: Outage.History?
        package var isFree = true
    }

    let members: @Sendable () -> [NodeID]

    package init(members: @escaping @Sendable () -> [NodeID]) { self.members = members }

    package func isRead(_ command: Command) -> Bool {
        switch command {
        case .hasAnswered, .readOutage, .readTrouble: true
        case .admit, .report, .renew, .noteAnswer, .expire: false
        }
    }

    package func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        // A budget is learned again within seconds, so a release may change its format.
        var budget = (try? turn.load("budget")) ?? ProviderBudget()
        var answer = Answer()
        let now = Double(turn.now)
        let wasFree = budget.isFree(at: Double(turn.now))
        switch command {
        case .expire: return turn.removeState()
        case .hasAnswered: return turn.reply(turn.state["answered"] != nil)
        case .readOutage: return turn.reply(budget.outageReason)
        case .readTrouble: return turn.reply(budget.lastTrouble)
        case .noteAnswer:
            turn.store(true, as: "answered")
            turn.setTimer("expire", after: Self.answerLifetime, Command.expire)
            return turn.reply(answer)
        case .renew(let call): budget.renew(call, at: now)
        case .admit(let call, let history, let limit, let traffic):
            budget.add(traffic)
            answer.admission = budget.admit(call, history, within: limit, at: now)
        case .report(let report, let traffic):
            answer.history = budget.report(report, traffic, at: now)
            answer.admission = budget.refusal(of: report.call, report.history, at: now)
            if let next = budget.successor(of: report.call, at: now) {
                turn.notify(next.node, of: .provider(call: next.id))
            }
        }
        answer.isFree = budget.isFree(at: now)
        for node in !answer.isFree && wasFree ? self.members() : [] {
            turn.answer.notices.append(Notice(to: node, service: Self.service, body: Array(turn.runID.utf8)))
        }
        turn.store(budget, as: "budget")
        turn.setTimer("expire", after: Self.budgetLifetime, Command.expire)
        turn.reply(answer)
    }
}
