import MeshAPI

/// A generated program that checks, pays and confirms each order of a list.
struct Billing {
    enum Loop: CaseIterable {
        case stops, goesOn, pool
        /// It waits for all of its tasks.
        case gathers
        /// It cancels its other tasks at the first error.
        case gathersUntilError
    }

    enum Inputs: CaseIterable {
        case visible, hidden
        /// The step's name has the order's number, as in `pay 3`.
        case named
    }

    enum Layout { case inline, childForEach, childForAll }

    /// What a step is for. Only the bank and the person know it if the step hides its input.
    struct Work: Hashable {
        enum Action: String, CaseIterable {
            case audit, check, pay, invoice, draft, mail
            /// These call children.
            case order, batch
        }

        var action: Action
        var order: Int

        /// Its entry in the books, if it is an effect. An invoice takes the place of a payment.
        var effect: String? { [.pay, .invoice, .mail].contains(self.action) ? self.result : nil }
        var result: String { "\(self.action == .invoice ? .pay : self.action) \(self.order)" }
        var isChild: Bool { self.action == .order || self.action == .batch }
    }

    let loop = Scheduler.shared.pick(Loop.allCases + [.stops, .goesOn])
    let inputs = Scheduler.shared.pick(Inputs.allCases + [.visible])
    let layout = Scheduler.shared.pick([Layout.inline, .inline, .childForEach, .childForAll])
    /// Otherwise the effects send their idempotency keys to the bank.
    let isOnce = Scheduler.shared.chance(50)
    /// It sends an invoice if a payment is refused.
    let fallsBack = Scheduler.shared.chance(35)
    /// A model writes the text of each mail.
    let drafts = Scheduler.shared.chance(25)
    /// A loop that has gone on ends with its own error, and not with that of a step.
    let countsFailures = Scheduler.shared.chance(50)
    private(set) var orders = Array(1...Scheduler.shared.draw(2...4))
    private(set) var audits = false
    private(set) var version = 0

    /// The manual promises that such a program asks nobody.
    var isOrdinary: Bool {
        self.version == 0 && (self.loop == .stops || self.loop == .gathers || self.inputs == .named && !self.drafts)
    }

    /// The entries that the books have once this work is complete.
    func effects(of work: Work) -> [String] {
        guard work.isChild else { return [work.effect].compactMap(\.self) }
        return (work.action == .batch ? self.orders : [work.order]).flatMap { order in
            [Work.Action.pay, .mail].map { Work(action: $0, order: order).result }
        }
    }

    mutating func change() {
        let scheduler = Scheduler.shared
        self.version += 1
        // No retry can notice that a step with a hidden input has another meaning under the same name and place.
        let keepsList = self.inputs == .hidden && self.layout != .childForEach
        switch keepsList ? 0 : scheduler.draw(0...3) {
        case 0: self.audits.toggle()
        case 1: self.orders.reverse()
        case 2 where self.orders.count > 1: self.orders.remove(at: scheduler.draw(0...self.orders.count - 1))
        default: self.orders.insert(10 + self.version, at: scheduler.draw(0...self.orders.count))
        }
    }
}
