import Foundation
import Mesh

/// Holds values that JSON could change, for Tests/processes/workers/test_swift_actors.py.
struct Vault: TypedActor {
    struct Contents: Codable {
        var id = UUID()
        var total = Decimal(0)
        var limit: Int??
    }

    static let path = "/vaults/{id}"
    static var initialState: Contents { Contents() }
    static let methods: [any ActorMethod.Type] = [Identify.self, Store.self, Unlimit.self]
    static let turnPolicy = TurnPolicy(retry: .init(attempts: 1))
}

struct Identify: ActorMethod {
    static let isReadOnly = true

    func run(_ context: inout Vault.Context) -> UUID { context.state.id }
}

struct Store: ActorMethod {
    var amount: Decimal

    func run(_ context: inout Vault.Context) -> String {
        context.state.total += self.amount
        return context.state.total.description
    }
}

/// Writes a value that JSON cannot express.
struct Unlimit: ActorCommand {
    func run(_ context: inout Vault.Context) {
        context.state.total = 0
        context.state.limit = .some(nil)
    }
}
