internal import MeshAPI
internal import MeshClient
internal import MeshCore

/// Turns the lines of an export into import requests. Small actors share a request, and a large one is sent in parts.
struct ActorImporter {
    struct Summary: Encodable {
        var imported = 0
        var present = 0
        var refused = 0
        var badLines = 0
        var droppedMessages = 0

        private enum CodingKeys: String, CodingKey {
            case imported, present, refused
            case badLines = "bad_lines"
            case droppedMessages = "dropped_messages"
        }
    }

    /// The actor whose lines are being read.
    private struct Actor {
        /// A JSON string.
        let path: [UInt8]
        let line: Int
        /// The exports of 0.7.0 do not number their records.
        let isNumbered: Bool
        var lineCount = 0
        var problem: String?
        /// The records that are not sent yet, with commas between them.
        var records: [UInt8] = []
        var recordCount = 0
        var timerCount = 0
        var parts = 0
        var digest: UInt64 = 0
        /// Some of its parts are stored, so it takes no turns.
        var isUnfinished = false
    }

    /// What one turn takes. A single record may have more bytes.
    private static let partMax = (records: 1_000, timers: 256, bytes: 512 << 10)
    private static let batchBytes = 2 << 20

    private let node: NodeAPI
    private let allowsTorn: Bool
    private let dropsMessages: Bool
    private(set) var summary = Summary()
    private var open: Actor?
    private var followsBadLine = false
    /// The hashes of the paths so far.
    private var seen: Set<UInt64> = []
    private var batch: [UInt8] = []
    private var batched: [(path: [UInt8], line: Int)] = []

    init(_ node: NodeAPI, allowsTorn: Bool, dropsMessages: Bool) {
        self.node = node
        self.allowsTorn = allowsTorn
        self.dropsMessages = dropsMessages
    }

    mutating func take(_ line: [UInt8], number: Int) async throws {
        guard let members = jsonMembers(of: line), let path = members["path"].map({ Array(line[$0]) }),
            path.first == UInt8(ascii: "\"")
        else { return self.takeBadLine(number) }
        func has(_ name: String, _ json: String) -> Bool {
            members[name].map { line[$0].filter { $0 > 0x20 }.elementsEqual(json.utf8) } ?? false
        }
        if self.open?.path != path { try await self.close(hasLast: false) }
        var actor = self.open.take() ?? self.begin(path, line: number, isNumbered: members["n"] != nil)
        self.followsBadLine = false
        actor.lineCount += 1
        let isMessage = has("type", #""message""#)
        if actor.problem != nil {
        } else if actor.isNumbered, !has("n", String(actor.lineCount)) {
            actor.problem = "line \(number) is not its record number \(actor.lineCount), so some are missing"
        } else if has("torn", "true"), !self.allowsTorn {
            actor.problem = "its records are not of one moment; --allow-torn imports it anyway"
        } else if isMessage, !self.dropsMessages {
            actor.problem = "it has waiting messages, which cannot be imported; --drop-messages imports the rest"
        } else if isMessage {
            self.summary.droppedMessages += 1
        } else {
            try await self.add(line, isTimer: has("type", #""timer""#), to: &actor)
        }
        self.open = actor
        if has("last", "true") { try await self.close(hasLast: true) }
    }

    mutating func finish() async throws {
        try await self.close(hasLast: false)
        try await self.sendBatch()
    }

    /// Without numbers, the line may have been a record of the actor before it or of the one after it.
    private mutating func takeBadLine(_ number: Int) {
        warn("line \(number) is not a JSON object with a path")
        self.summary.badLines += 1
        self.followsBadLine = true
        if self.open?.isNumbered == false, self.open?.problem == nil {
            self.open?.problem = "line \(number) may have been one of its records"
        }
    }

    private mutating func begin(_ path: [UInt8], line: Int, isNumbered: Bool) -> Actor {
        var actor = Actor(path: path, line: line, isNumbered: isNumbered)
        if !self.seen.insert(sipHash24(path, key: (0, 0))).inserted {
            actor.problem = "other records of it came earlier, and these are left out; an actor's lines belong together"
        } else if self.followsBadLine, !isNumbered {
            actor.problem = "the line before it may have been one of its records"
        }
        return actor
    }

    private mutating func add(_ record: [UInt8], isTimer: Bool, to actor: inout Actor) async throws {
        let isFull =
            actor.recordCount == Self.partMax.records || actor.timerCount == Self.partMax.timers
            || actor.records.count + record.count > Self.partMax.bytes
        if isFull, actor.recordCount > 0 { _ = try await self.sendPart(of: &actor, isLast: false) }
        if actor.recordCount > 0 { actor.records.append(UInt8(ascii: ",")) }
        actor.records += record
        actor.recordCount += 1
        if isTimer { actor.timerCount += 1 }
    }

    private mutating func close(hasLast: Bool) async throws {
        guard var actor = self.open.take() else { return }
        if actor.isNumbered, !hasLast { actor.problem = actor.problem ?? "its last record is missing" }
        if actor.problem == nil, actor.parts > 0 {
            let result = try await self.sendPart(of: &actor, isLast: true)
            self.summary.present += result.present.count
            self.summary.imported += 1 - result.present.count - result.refused.count
        }
        if let problem = actor.problem {
            let rest = ". It takes no turns until its import is finished, or 'meshnode state delete' removes it"
            return self.refuse(actor.path, line: actor.line, problem + (actor.isUnfinished ? rest : ""))
        }
        guard actor.parts == 0, actor.recordCount > 0 else { return }
        if !self.batched.isEmpty { self.batch.append(UInt8(ascii: ",")) }
        self.batch += Self.piece(of: actor, part: "")
        self.batched.append((actor.path, actor.line))
        if self.batched.count == ImportResult.piecesMax || self.batch.count >= Self.batchBytes {
            try await self.sendBatch()
        }
    }

    private mutating func refuse(_ path: [UInt8], line: Int, _ reason: String) {
        let text = clipped(String(decoding: path.dropFirst().dropLast(), as: UTF8.self), toBytes: ActorPath.bytesMax)
        warn(printable("line \(line): \(text) is not imported: \(reason)"))
        self.summary.refused += 1
    }

    // MARK: Requests

    private static func piece(of actor: Actor, part: String) -> [UInt8] {
        var json = Array(#"{"path":"#.utf8) + actor.path
        json += #"\#(part),"records":["#.utf8
        json += actor.records
        return json + "]}".utf8
    }

    /// The same lines make the same parts and digests, so a later run goes on behind the parts that are stored.
    private func sendPart(of actor: inout Actor, isLast: Bool) async throws -> ImportResult {
        let digest = sipHash24(actor.records, key: (actor.digest, 0))
        let part =
            #","part":{"index":\#(actor.parts),"follows":"\#(actor.digest)","digest":"\#(digest)","last":\#(isLast)}"#
        let result = try await self.send(Self.piece(of: actor, part: part))
        actor.problem = result.refused.first?.reason
        if result.refused.isEmpty, result.present.isEmpty { actor.isUnfinished = !isLast }
        (actor.records, actor.recordCount, actor.timerCount) = ([], 0, 0)
        (actor.parts, actor.digest) = (actor.parts + 1, digest)
        return result
    }

    private mutating func sendBatch() async throws {
        guard !self.batched.isEmpty else { return }
        let result = try await self.send(self.batch)
        for refused in result.refused where self.batched.indices.contains(refused.index) {
            self.refuse(self.batched[refused.index].path, line: self.batched[refused.index].line, refused.reason)
        }
        self.summary.present += result.present.count
        self.summary.imported += self.batched.count - result.present.count - result.refused.count
        (self.batch, self.batched) = ([], [])
    }

    private func send(_ pieces: [UInt8]) async throws -> ImportResult {
        do {
            return try await self.node.decoded(
                ImportResult.self, "/v1/import", method: "POST", headers: [("Content-Type", "application/json")],
                body: "[".utf8 + pieces + "]".utf8, timeout: .seconds(120)
            ).value
        } catch var failure as CommandFailure {
            failure.message += "; the import is incomplete, and goes on when you run it again"
            throw failure
        }
    }
}
