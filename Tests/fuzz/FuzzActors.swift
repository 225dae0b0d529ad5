import HTTPTypes
import MeshAPI
import MeshCore
import MeshMailboxes

@testable import MeshGateway
@testable import MeshJournal
@testable import MeshWorkers

/// What a worker declares of an actor and answers to its turns, and the paths, keys and positions that a client sends.
@Sendable func fuzzActors(_ bytes: [UInt8]) {
    var input = FuzzInput(bytes)
    let kind = input.byte() % 12
    let rest = input.rest()
    var parts = FuzzInput(rest)
    switch kind {
    case 0, 1, 2: workerAnswer(rest)
    case 3: looseObject(rest)
    case 4, 5: startedRuns(rest)
    case 6: declaredContract(rest)
    case 7: pathPrefix(String(decoding: rest, as: UTF8.self))
    case 8: actorToken(rest)
    case 9: keyOrPosition(String(decoding: rest, as: UTF8.self))
    case 10: userOfActor(parts.texts(3))
    default: changedSchema(parts.lines(2))
    }
}

private let messageID = MessageID(high: 0, low: 1)

let orderPath = {
    guard let path = try? ActorPath("/orders/1") else { fatalError("the actor's path is refused") }
    return path
}()

private func workerAnswer(_ frame: [UInt8]) {
    guard let answer = try? WorkerAnswer(ScannedFrame(frame), to: messageID) else { return }
    for case let value? in answer.changes.map({ $0.value }) {
        require(jsonTokens(of: value) != nil, "a key of the state would get a value that is not JSON")
    }
    if let starts = answer.starts { startedRuns(starts) }
    for event in (try? TurnEvents.changes(answer.emits, keeping: nil)) ?? [] {
        require(isOneLineOfJSON(event.value ?? []), "an event would break the stream of its listeners")
    }
}

private func looseObject(_ text: [UInt8]) {
    let pairs = LooseJSON.pairs(in: text)
    for pair in pairs {
        require(pair.key.upperBound <= pair.value.lowerBound, "a value begins within its key")
        require(pair.value.upperBound <= text.count, "a value ends after the text")
    }
    _ = LooseJSON.members(of: text)
    guard let members = jsonMembers(of: text) else { return }
    require(pairs.count >= members.count, "a valid object has lost a member")
}

/// The starter reads these messages after the turn has committed, so one that it cannot read is a lost run.
private func startedRuns(_ list: [UInt8]) {
    let origin = TurnStarts.Origin(message: messageID, key: nil)
    guard let sendings = try? TurnStarts.sendings(list, of: origin, at: orderPath) else { return }
    for (index, sending) in sendings.enumerated() {
        require(TurnStart(body: sending.body)?.index == index, "the start of a run cannot be read again")
    }
}

private func declaredContract(_ bytes: [UInt8]) {
    guard let contract = try? JSON.decode(ActorContract.self, from: bytes) else { return }
    do { try contract.check(of: "orders") } catch { return }
    let stored = try? JSON.decode(ActorContract.self, from: JSON.encode(contract))
    require(stored != nil, "an accepted contract cannot be read again")
    require(stored?.timeout == contract.timeout, "a contract came back with another timeout")
    require(contract.knownTables.count == contract.tables?.count ?? 0, "an accepted table has no type of keys")
    require(stored?.knownTables == contract.knownTables, "a contract came back with other tables")
}

private func pathPrefix(_ text: String) {
    guard let prefix = try? ActorPath.prefix(text) else { return }
    require((try? ActorPath.prefix(prefix)) == prefix, "the canonical prefix \(prefix) has another spelling")
}

/// The body of a request for a token. A token stores its grant, and must allow the same when it comes back.
private func actorToken(_ body: [UInt8]) {
    guard var request = try? RoutedRequest(parameters: [:], headers: HTTPFields(), query: nil, accepted: []),
        let fields = (try? JSON.decode(JSONValue.self, from: body))?.object?.dictionary
    else { return }
    request.body = body
    guard let grant = try? ActorGrant(fields, of: request) else { return }
    let stored = try? JSON.decode(ActorGrant.self, from: JSON.encode(grant))
    require(stored?.paths == grant.paths && stored?.claims == grant.claims, "a grant came back as another")
    require(grant.claims.isEmpty || isJSON(Array(grant.claims.utf8)), "the claims are not JSON")
    require((try? PathScope(parsing: grant.paths.patterns)) == grant.paths, "\(grant.paths) has another spelling")
    require(grant.paths.covers(grant.paths), "\(grant.paths) does not cover itself")
}

private func keyOrPosition(_ text: String) {
    if let slot = KeySlot(key: text, path: orderPath) {
        require(text.hasSuffix(".\(slot.number)"), "the key \(text) has the number \(slot.number)")
        let first = KeySlot(key: text.dropLast(String(slot.number).count) + "1", path: orderPath)
        require(first?.record == slot.record, "two numbers of one slot have two records")
    }
    // Hardly any text has the right checksum, so the input also stands for the fields.
    _ = EventPosition(text, of: orderPath)
    var fields = FuzzInput(Array(text.utf8))
    let position = EventPosition(
        history: UInt32(fields.number() >> 32), place: fields.number(), number: fields.number())
    require(EventPosition(position.text(for: orderPath), of: orderPath) == position, "\(position) came back as another")
    if let life = ActorLife(text) { require(ActorLife(life.description) == life, "\(life) came back as another") }
    if let cron = ZonedCron(text) { _ = cron.next(after: 1_767_537_134_000, in: nil) }
    if let cursor = try? EventCursor(text, of: "a") { _ = cursor.text }
}

/// A class's pattern, its user and a path. An erasure must find each actor of its user.
private func userOfActor(_ lines: [String]) {
    guard let pattern = try? PathPattern(lines[0]), let template = try? UserTemplate(lines[1], over: pattern) else {
        return
    }
    _ = template.prefixes(of: lines[2])
    // A name with U+FFFD may come from a path that is not UTF-8, and no request can name that user.
    guard let path = try? ActorPath(lines[2]), let user = template.user(of: path),
        !user.unicodeScalars.contains("\u{FFFD}")
    else { return }
    require(template.prefixes(of: user).contains(where: path.description.hasPrefix), "\(path) would not be erased")
}

/// The schemas of a state in two versions.
private func changedSchema(_ lines: [[UInt8]]) {
    let schemas = lines.compactMap { try? JSON.decode(JSONValue.self, from: $0) }
    guard let old = schemas.first, let new = schemas.last else { return }
    _ = StateSchemaChange(from: old, to: new)
}
