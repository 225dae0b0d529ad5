package import MeshAPI
package import MeshCore
internal import MeshMailboxes
internal import MeshPlacement
internal import MeshRaft
internal import MeshWorkers

/// Finds what the partitions keep of one end user's actors, in all namespaces. It reads only storage, and wakes nobody.
package struct UserActors: PartitionQuery {
    package struct Finding: Codable, Sendable {
        package enum Kind: Codable, Sendable {
            /// A record, a saved state, or a callback that is still open.
            case data
            /// The key of a stored reply, in base64.
            case reply(String)
            /// Its id. The actor is its receiver or its sender.
            case deadLetter(String)
            /// A run that has not started yet.
            case start
        }

        package var actor: String
        package var kind: Kind
    }

    package static let serviceName = "user-actors"
    /// An answer must fit into one message between nodes.
    package static let countMax = 1_024
    private static let page = (count: 4_096, bytes: 1 << 20)
    private static let starters = "/meshnode/starter/"

    var user: String
    /// The names of the definitions whose actors it looks for.
    var definitions: [String]

    package init(user: String, definitions: [String]) { (self.user, self.definitions) = (user, definitions) }

    package func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> [Finding] {
        let table = mesh.allDefinitions
        let templates = self.definitions.reduce(into: [String: UserTemplate]()) { templates, name in
            templates[name] = mesh.definition(named: name)?.userTemplate
        }
        var findings: [Finding] = []
        func note(_ kind: Finding.Kind, of actor: String) {
            guard findings.count < Self.countMax, let path = try? ActorPath(actor),
                let user = table.resolve(path).flatMap({ templates[$0.name] })?.user(of: path),
                user.utf8.elementsEqual(self.user.utf8)
            else { return }
            findings.append(Finding(actor: actor, kind: kind))
        }
        let starts = templates.values.flatMap { $0.prefixes(of: self.user) }
        let ownKeys = starts.flatMap {
            [PartitionKeys.busyActors($0), PartitionKeys.actorsAtRest($0), PartitionKeys.asides($0)]
        }
        let starterKeys = [PartitionKeys.Kind.message, .timer].map { [$0.rawValue] + Self.starters.utf8 }
        var buriedStarts: [UInt64] = []
        try await Self.scan(
            ownKeys + starterKeys + [PartitionKeys.replyOwners, PartitionKeys.deadLetters], in: partition, of: mesh
        ) { entry in
            switch try PartitionKeys.kind(of: entry.key) {
            case .replyOwner:
                note(
                    .reply(Base64.encode(Array(entry.key.dropFirst()))),
                    of: String(decoding: entry.value, as: UTF8.self))
            case .deadLetter:
                let record = try DeadLetterRecord(decoding: entry.value)
                let number = entry.key.dropFirst().reduce(0) { $0 << 8 | UInt64($1) }
                let id = DeadLetterID(partition: partition, number: number).description
                if record.path.description.hasPrefix(Self.starters) { return buriedStarts.append(number) }
                note(.deadLetter(id), of: record.path.description)
                note(.deadLetter(id), of: record.sender)
            case .message: note(.start, of: Self.actor(starting: try Envelope(decoding: entry.value)))
            case .timer:
                guard case .delayed(let envelope) = try TimerRecord(decoding: entry.value).content else { return }
                note(.start, of: Self.actor(starting: envelope))
            default: note(.data, of: String(decoding: entry.key.dropFirst().prefix { $0 != 0 }, as: UTF8.self))
            }
        }
        for number in buriedStarts {
            let id = DeadLetterID(partition: partition, number: number).description
            for entry in try await mesh.stored([.key(PartitionKeys.deadLetterBody(number))], in: partition).joined() {
                note(.deadLetter(id), of: Self.actor(starting: try Envelope(decoding: entry.value)))
            }
        }
        return findings
    }

    package func merge(_ results: [[Finding]]) -> [Finding] { Array(results.joined().prefix(Self.countMax)) }

    private static func actor(starting envelope: Envelope) -> String {
        TurnStart(body: envelope.message.body)?.actor ?? ""
    }

    /// The ranges are read together, so that a record which moves from one to another is not missed.
    private static func scan(
        _ prefixes: [[UInt8]], in partition: Partition, of mesh: any PartitionedMesh,
        _ body: (StorageEntry) throws -> Void
    ) async throws {
        var ranges = prefixes.map { (prefix: $0, start: $0) }
        while !ranges.isEmpty {
            let reads = ranges.map {
                StateRead.range(prefix: $0.prefix, start: $0.start, limit: Self.page.count, bytesMax: Self.page.bytes)
            }
            let lists = try await mesh.stored(reads, in: partition)
            try lists.joined().forEach(body)
            ranges = zip(ranges, lists).compactMap { range, list in list.last.map { (range.prefix, $0.key + [0]) } }
        }
    }
}
