package import MeshCore
package import MeshMailboxes

/// Reads the data of many actors or of their tables, and imports it. All of it waits for the version gate.
///
/// Stored JSON is never decoded, so that numbers keep their digits.
package protocol ActorData: Sendable {
    /// A page in the order of paths. It throws if a partition cannot be read.
    func states(_ query: StateQuery) async throws -> (actors: [ListedState], next: String?)
    /// Whether the actor has state, rows or named timers.
    func exists(_ path: ActorPath) async throws -> Bool
    /// The names of the actor's tables that have rows.
    func tables(of path: ActorPath) async throws -> [String]
    /// A page of one table, as the JSON object `{"rows", "next"}`.
    func rows(of path: ActorPath, table: String, after: RowKey?, limit: Int) async throws -> [UInt8]
    /// A page of one partition's actors, as the JSON object `{"actors", "next", "partitions"}`.
    func export(prefix: String, partition: Int, after: String) async throws -> [UInt8]
    /// Each piece is the JSON object `{"path", "records", "part"}`.
    func importActors(_ pieces: [[UInt8]]) async throws -> ImportResult
}

package struct StateQuery: Codable, Sendable {
    package static let limitMax = 10_000

    /// In the spelling of `PathPattern`.
    package var pattern: String
    /// Only later paths are listed.
    package var after = ""
    package var limit = 1_000
    /// The names of the definitions whose actors the caller may see; nil for all.
    package var definitions: Set<String>?

    package init(pattern: String) { self.pattern = pattern }
}

package struct ListedState: Sendable {
    package var path: ActorPath
    package var version: UInt64
    /// The version of the code that stored the state, as a JSON string or null.
    package var codeVersion: [UInt8]
    /// A JSON object.
    package var state: [UInt8]

    package init(path: ActorPath, version: UInt64, codeVersion: [UInt8], state: [UInt8]) {
        self.path = path
        self.version = version
        self.codeVersion = codeVersion
        self.state = state
    }

    package var storedBy: String? { (try? JSON.decode(JSONValue.self, from: self.codeVersion))?.string }

    package var hasKeys: Bool { self.state.count > 2 }

    /// The same object as in a watch. A canonical path needs no escapes.
    package func json(showsSecrets: Bool, isUnmigrated: Bool) throws -> [UInt8] {
        var json = Array(#"{"path":"\#(self.path)","version":\#(self.version),"code_version":"#.utf8)
        json += self.codeVersion
        json += #","unmigrated":\#(isUnmigrated),"state":"#.utf8
        json += showsSecrets ? self.state : StateEvent.redacted(try JSON.decode(RawJSON.self, from: self.state)).bytes
        json.append(UInt8(ascii: "}"))
        return json
    }
}

/// What became of the pieces of one import request. Those that it does not name were imported.
package struct ImportResult: Codable, Sendable {
    package struct Refused: Codable, Sendable {
        package var index: Int
        package var reason: String

        package init(index: Int, reason: String) {
            self.index = index
            self.reason = clipped(reason, toBytes: 400)
        }
    }

    package static let piecesMax = 8_192
    /// Of one piece. It has room for the largest value in base64, and fits into a log entry.
    package static let pieceBytesMax = 3 << 19

    /// The indexes of the pieces whose actors have this data already.
    package var present: [Int] = []
    package var refused: [Refused] = []

    package init() {}

    /// Adds the result of some pieces, which have these indexes in the whole request.
    package mutating func add(_ part: ImportResult, indexes: [Int]) {
        self.present += part.present.filter(indexes.indices.contains).map { indexes[$0] }
        for refused in part.refused where indexes.indices.contains(refused.index) {
            self.refused.append(Refused(index: indexes[refused.index], reason: refused.reason))
        }
    }
}
