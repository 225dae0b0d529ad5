import Foundation
import Mesh

/// A bank account that exchanges money with the accounts of the other SDKs. The end of a transfer's id injects a failure.
struct SwiftAccount: TypedActor {
    struct Ledger: Codable {
        var balance = 1000
        var seen: [String] = []

        mutating func book(_ amount: Int, as entry: String) -> Int {
            self.balance += amount
            self.seen.append(entry)
            return self.balance
        }
    }

    static let path = "/swift-accounts/{id}"
    static let initialState = Ledger()
    static let methods: [any ActorMethod.Type] = [Credit.self, Debit.self, Pay.self, PayByRun.self]
    static let privateMethods: [any ActorMethod.Type] = [Deliver.self, Refund.self, Confirm.self]
    static let version = ProcessInfo.processInfo.environment["BANK_VERSION"] ?? ""
    static let turnPolicy = TurnPolicy(
        timeout: .seconds(3), retry: .init(delay: .milliseconds(50), maxDelay: .milliseconds(500)))

    /// The directory with a file for each transfer that has failed once.
    let markers: String

    func migrate(_ state: inout [String: JSONValue], from version: String?) {
        state["seen"] = .array((state["seen"]?.array ?? []) + ["m:\(Self.version)"])
    }
}

struct Credit: ActorMethod {
    struct Injected: Error {}

    var transfer: String
    var amount: Int

    func run(_ context: inout SwiftAccount.Context) async throws -> Int {
        if self.transfer.hasSuffix("-refuse") { throw ActorRefusal("closed", "the account is closed") }
        if self.transfer.hasSuffix("-poison") { throw Injected() }
        let marker = "\(context.actor.markers)/\(self.transfer)"
        if let failure = ["-raise", "-hang", "-exit"].first(where: self.transfer.hasSuffix),
            !FileManager.default.fileExists(atPath: marker)
        {
            try Data().write(to: URL(fileURLWithPath: marker))
            if failure == "-exit" { _exit(1) }
            while failure == "-hang" { try await Task.sleep(for: .seconds(3_600)) }
            throw Injected()
        }
        return context.state.book(self.amount, as: "c:\(self.transfer)")
    }
}

struct Debit: ActorMethod {
    var transfer: String
    var amount: Int

    func run(_ context: inout SwiftAccount.Context) throws -> Int {
        guard self.amount <= context.state.balance else {
            throw ActorRefusal(
                "no_funds", "the balance is too low", hint: "credit the account first",
                details: ["balance": .integer(context.state.balance)])
        }
        return context.state.book(-self.amount, as: "d:\(self.transfer)")
    }
}

struct Pay: ActorMethod {
    var transfer: String
    var to: String
    var amount: Int
    var delay: Int?

    private enum CodingKeys: String, CodingKey {
        case transfer, to, amount
        case delay = "after_ms"
    }

    func run(_ context: inout SwiftAccount.Context) throws -> Int {
        let balance = try Debit(transfer: self.transfer, amount: self.amount).run(&context)
        let deliver = Deliver(transfer: self.transfer, to: self.to, amount: self.amount)
        if let delay = self.delay {
            try context.setTimer(self.transfer, deliver, after: .milliseconds(delay))
        } else {
            try deliver.run(&context)
        }
        return balance
    }
}

struct Deliver: ActorCommand {
    var transfer: String
    var to: String
    var amount: Int

    func run(_ context: inout SwiftAccount.Context) throws {
        context.state.seen.append("s:\(self.transfer)")
        try context.send(
            Credit(transfer: self.transfer, amount: self.amount), toPath: self.to,
            onError: Refund(transfer: self.transfer, amount: self.amount))
    }
}

struct PayByRun: ActorMethod {
    static let name = "order"

    var transfer: String
    var to: String
    var amount: Int

    func run(_ context: inout SwiftAccount.Context) throws -> Int {
        let balance = try Debit(transfer: self.transfer, amount: self.amount).run(&context)
        try context.start(
            AgentReference<Self, JSONValue>("python-deliver"), self, onReply: Confirm(transfer: self.transfer),
            onError: Refund(transfer: self.transfer, amount: self.amount))
        return balance
    }
}

struct Confirm: ActorCommand {
    var transfer: String

    func run(_ context: inout SwiftAccount.Context) { context.state.seen.append("k:\(self.transfer)") }
}

struct Refund: ActorCommand {
    var transfer: String
    var amount: Int

    func run(_ context: inout SwiftAccount.Context) { _ = context.state.book(self.amount, as: "r:\(self.transfer)") }
}
