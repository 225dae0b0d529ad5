public import MeshAPI
package import MeshCore

/// A table, as a worker's `hello` declares it.
public struct DeclaredTable: Codable, Hashable, Sendable {
    private static let countMax = 64

    public var name: String
    public var key: JSONValue
    /// Of a row's value.
    public var schema: JSONValue?
    /// Whether the code converts the rows of earlier versions.
    var migrates: Bool?

    static func complaint(about tables: [DeclaredTable]) -> String? {
        guard tables.count <= Self.countMax else { return "it has more than \(Self.countMax) tables" }
        for table in tables {
            let isName = table.name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") }
            guard isName, 1...64 ~= table.name.utf8.count else {
                return "the table '\(table.name.prefix(64))' needs a name of up to 64 ASCII letters, digits and '_'"
            }
            guard TableKey(table.key) != nil else {
                return "the key of the table '\(table.name)' must be integer, string, or a list of 1 to 16 of those"
            }
        }
        return Set(tables.map(\.name)).count < tables.count ? "two tables have the same name" : nil
    }

    private enum CodingKeys: String, CodingKey { case name, key, schema, migrates }
}

/// A table that some version has had. Its rows outlast the code that declared it.
struct KnownTable: Codable, Hashable, Sendable {
    struct Migration: Codable, Hashable, Sendable {
        var version: String
        /// A field that it removes.
        var dropped: String?

        private enum CodingKeys: String, CodingKey { case version, dropped }
    }

    var name: String
    var key: TableKey
    /// The first one in a version after the one that added the table.
    var migration: Migration?
    /// Whether the table was once removed when the spec had no room for its schema.
    var hasLostSchema: Bool?

    private enum CodingKeys: String, CodingKey {
        case name, key, migration
        case hasLostSchema = "lost_schema"
    }
}

extension ActorContract {
    /// Whether a table has a migration. Older code would misread the rows that this code writes.
    var migratesRows: Bool { self.tables?.contains { $0.migrates == true } == true }

    var knownTables: [KnownTable] {
        (self.tables ?? []).compactMap { table in TableKey(table.key).map { KnownTable(name: table.name, key: $0) } }
    }
}

extension ActorVersions {
    /// Throws if the code would not find the rows that other code has stored. No migration converts keys.
    package func checkTables(of contract: ActorContract, actor: String) throws(MeshError) {
        for table in contract.knownTables {
            guard let known = self.tables?.first(where: { $0.name == table.name }), known.key != table.key else {
                continue
            }
            throw MeshError(
                .conflict,
                "the table '\(table.name)' of the actor \(actor) has keys of the type \(known.key), and this code "
                    + "declares \(table.key)",
                hint: "declare a table with a new name, and copy the rows into it")
        }
    }
}

extension WorkerHello {
    package static let gatedSubject = "actors with tables, a user, kept events or methods for browsers"

    /// Whether its actors declare something that a member of 0.7.0 would drop or ignore.
    package var needsVersionGate: Bool {
        (self.actors ?? []).contains { actor in
            actor["tables"]?.array?.isEmpty == false || actor["user"]?.string != nil
                || actor["kept_events"]?.integer != nil
                || actor["methods"]?.array?.contains { $0["browser"]?.bool == true } == true
        }
    }
}
