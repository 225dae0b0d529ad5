import MeshAPI
import MeshCore
import MeshWorkers
import Testing

private let euros = #"{"properties": {"euros": {}}}"#
private let cents = #"{"properties": {"cents": {}}}"#

private func code(_ version: String, _ schema: String, migrates: Bool = false) throws -> ActorContract {
    let json = #"{"version": "\#(version)", "methods": [], "migrates": \#(migrates), "state_schema": \#(schema)}"#
    return try JSON.decode(ActorContract.self, from: json.utf8)
}

/// Code with the table `bids`, whose rows have this schema.
private func tableCode(_ version: String, _ schema: String, migrates: Bool = false) throws -> ActorContract {
    let table = #"{"name": "bids", "key": "integer", "schema": \#(schema), "migrates": \#(migrates)}"#
    let json = #"{"version": "\#(version)", "methods": [], "migrates": false, "tables": [\#(table)]}"#
    return try JSON.decode(ActorContract.self, from: json.utf8)
}

/// The stored spec of an actor that has had these contracts, in this order.
private func storedSpec(after contracts: [ActorContract]) throws -> WorkerActorSpec {
    var spec = WorkerActorSpec(name: "account", worker: nil)
    for contract in contracts {
        var versions = spec.versions ?? ActorVersions()
        versions.noteMigration(of: contract)
        versions.noteCompatibility(of: contract, after: spec.contract)
        versions.add(contract)
        let previous = spec.contract
        spec.contract = contract.stored
        spec.versions = versions
        spec.keepRemovedTables(of: previous)
    }
    return try JSON.decode(WorkerActorSpec.self, from: JSON.encode(spec))
}

private func takeover(after contracts: [ActorContract]) throws -> ActorTakeover {
    let stored = try storedSpec(after: contracts)
    return try #require(ActorTakeover(of: stored))
}

/// Why the code is refused, or an empty text.
private func refusal(of next: ActorContract, by way: ActorTakeover.Way, _ rules: ActorTakeover) -> String {
    do { try rules.check(next, by: way) } catch { return error.message }
    return ""
}

@Suite("Code that takes over the states of an actor")
struct ActorTakeoverTests {
    @Test("a state is unmigrated only if a later version, up to the current one, has a migration")
    func unmigrated() throws {
        func flagged(after history: [ActorContract]) throws -> [String?] {
            let spec = try storedSpec(after: history)
            #expect(!spec.isUnmigrated(storedBy: nil, hasKeys: false))
            let versions = [nil] + history.map(\.version)
            return versions.filter { spec.isUnmigrated(storedBy: $0, hasKeys: true) }
        }
        let (first, second, fourth) = (try code("1", euros), try code("2", euros), try code("4", euros))
        let third = try code("3", euros, migrates: true)
        let safe = try JSON.decode(
            ActorContract.self, from: #"{"version": "3", "migrates": true, "safe_rollback": true}"#.utf8)
        for history in [[first, second], [first, second, third, second], [first, second, third, first]] {
            #expect(try flagged(after: history).isEmpty)
        }
        for history in [[first, second, third], [first, second, safe], [first, second, third, fourth]] {
            #expect(try flagged(after: history) == [nil, "1", "2"])
        }
    }

    @Test("a table's migration bars a rollback, and leaves the states migrated")
    func rowMigration() throws {
        let history = [try tableCode("1", euros), try tableCode("2", euros, migrates: true)]
        let (rules, spec) = (try takeover(after: history), try storedSpec(after: history))
        #expect(rules.obstacle(to: "1") != nil)
        #expect(!spec.isUnmigrated(storedBy: "1", hasKeys: true))
    }

    @Test("a row may lose a field or require a new one only in a new version in which its table migrates")
    func rowFields() throws {
        let rules = try takeover(after: [tableCode("1", euros)])
        let required = #"{"properties": {"euros": {}, "note": {}}, "required": ["note"]}"#
        let changes = [(cents, "'euros' of the table 'bids'"), (required, "'note', which the stored rows")]
        for (schema, reason) in changes {
            let refused = try [
                tableCode("1", schema), tableCode("2", schema), tableCode("1", schema, migrates: true),
            ]
            for next in refused {
                #expect(refusal(of: next, by: .deploy, rules).contains(reason))
                #expect(refusal(of: next, by: .worker, rules).contains(reason))
            }
            let migrating = try tableCode("2", schema, migrates: true)
            #expect(refusal(of: migrating, by: .deploy, rules).isEmpty)
        }
        let added = try tableCode("1", #"{"properties": {"euros": {}, "note": {}}}"#)
        #expect(refusal(of: added, by: .deploy, rules).isEmpty)
        var migratingState = try code("2", euros, migrates: true)
        migratingState.tables = try tableCode("2", cents).tables
        #expect(refusal(of: migratingState, by: .deploy, rules).contains("'bids'"))
    }

    @Test("a table's migration stays, since a read does not store the converted row", arguments: [true, false])
    func keptRowMigration(dropsField: Bool) throws {
        let schema = dropsField ? cents : euros
        let second = try tableCode("2", schema, migrates: true)
        let rules = try takeover(after: [tableCode("1", euros), second])
        for version in ["2", "3"] {
            let (without, with) = (try tableCode(version, schema), try tableCode(version, schema, migrates: true))
            #expect(refusal(of: without, by: .deploy, rules).contains(dropsField ? "'euros'" : "'bids'"))
            #expect(refusal(of: with, by: .deploy, rules).isEmpty)
        }
        let (withoutEarlierRows, third) = (try takeover(after: [second]), try tableCode("3", schema))
        #expect(refusal(of: third, by: .deploy, withoutEarlierRows).isEmpty)
    }

    @Test("a table that is declared again is compared with its last declaration")
    func redeclaredTable() throws {
        let rules = try takeover(after: [tableCode("1", euros), code("2", euros), code("3", euros)])
        let (same, other) = (try tableCode("4", euros), try tableCode("4", cents))
        let migrating = try tableCode("4", cents, migrates: true)
        for way in [ActorTakeover.Way.deploy, .worker] {
            #expect(refusal(of: other, by: way, rules).contains("'euros' of the table 'bids'"))
            #expect(refusal(of: same, by: way, rules).isEmpty)
            #expect(refusal(of: migrating, by: way, rules).isEmpty)
        }
    }

    @Test("a removed table whose schema has no room in the spec returns only with a migration")
    func largeRemovedTable() throws {
        let text = String(repeating: "x", count: 70_000)
        let large = #"{"description": "\#(text)"}"#
        let fitting = try storedSpec(after: [tableCode("1", large), code("2", euros)])
        let full = try storedSpec(after: [tableCode("1", large), code("2", large)])
        #expect(fitting.contract?.tables?.count == 1)
        #expect(full.contract?.tables == nil)
        let rules = try #require(ActorTakeover(of: full))
        let (plain, migrating) = (try tableCode("3", cents), try tableCode("3", cents, migrates: true))
        for way in [ActorTakeover.Way.deploy, .worker] {
            #expect(refusal(of: plain, by: way, rules).contains("the removed table 'bids'"))
            #expect(refusal(of: migrating, by: way, rules).isEmpty)
        }
    }

    @Test("older code may use the states of a version that adds a field, but not of one that renames it")
    func alias() throws {
        let first = try code("1", euros)
        let added = try code("2", #"{"properties": {"euros": {}, "note": {}}}"#)
        let renamed = try code("2", #"{"properties": {"cents": {}}, "x-reads": ["euros"]}"#)
        let original = try takeover(after: [first])
        #expect(refusal(of: renamed, by: .deploy, original).isEmpty)
        let harmless = try takeover(after: [first, added, added])
        #expect(harmless.obstacle(to: "1") == nil)
        for history in [[first, renamed], [first, renamed, renamed], [first, added, renamed]] {
            let rules = try takeover(after: history)
            #expect(rules.obstacle(to: "1") != nil)
        }
    }

    @Test("a new version is checked, also if older code cannot read the current states")
    func newVersion() throws {
        let first = try code("1", euros)
        let second = try code("2", euros, migrates: true)
        let rules = try takeover(after: [first, second])
        let dropping = try code("3", #"{"properties": {"other": {}}}"#)
        #expect(rules.obstacle(to: "3") == nil)
        #expect(refusal(of: dropping, by: .deploy, rules).contains("stored field 'euros'"))
    }

    @Test("a migration that has removed a field stays, since an idle actor still needs it")
    func idleActors() throws {
        let first = try code("1", euros)
        let second = try code("2", cents, migrates: true)
        let rules = try takeover(after: [first, second])
        let (same, next) = (try code("2", cents), try code("3", cents))
        #expect(refusal(of: same, by: .deploy, rules).contains("'euros'"))
        #expect(refusal(of: next, by: .deploy, rules).contains("'euros'"))
        #expect(refusal(of: next, by: .worker, rules).contains("'euros'"))
        let migrating = try code("3", cents, migrates: true)
        #expect(refusal(of: migrating, by: .deploy, rules).isEmpty)
        let rolledBack = try takeover(after: [first, second, first])
        #expect(refusal(of: first, by: .deploy, rolledBack).isEmpty)
        let withoutEarlierStates = try takeover(after: [second])
        #expect(refusal(of: next, by: .deploy, withoutEarlierStates).isEmpty)
    }

    @Test("a deploy of the code from before a migration is refused, and its worker may attach")
    func olderDeploy() throws {
        let first = try code("1", euros)
        let second = try code("2", cents, migrates: true)
        let rules = try takeover(after: [first, second])
        #expect(refusal(of: first, by: .deploy, rules).contains("version 1 cannot read"))
        #expect(refusal(of: first, by: .worker, rules).isEmpty)
    }

    @Test("a required field is new only if the earlier schema was complete", arguments: [true, false])
    func requiredField(wasPartial: Bool) throws {
        func list(of element: String) -> String { #"{"properties": {"lines": {"items": \#(element)}}}"# }
        let old = try code("1", list(of: #"{"properties": {"kind": {}}, "x-reads": \#(wasPartial)}"#))
        let new = try code("1", list(of: #"{"properties": {"kind": {}, "score": {}}, "required": ["score"]}"#))
        let rules = try takeover(after: [old])
        #expect(refusal(of: new, by: .deploy, rules).isEmpty == wasPartial)
    }
}
