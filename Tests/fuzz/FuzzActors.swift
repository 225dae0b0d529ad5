import MeshAPI
import MeshCore

@testable import MeshGateway
@testable import MeshWorkers

/// What a worker declares of an actor and answers to its turns, and the prefix by which a client lists actors.
@Sendable func fuzzActors(_ bytes: [UInt8]) {
    var input = FuzzInput(bytes)
    let kind = input.byte() % 8
    let rest = input.rest()
    switch kind {
    case 0, 1, 2: workerAnswer(rest)
    case 3: looseObject(rest)
    case 4, 5: startedRuns(rest)
    case 6: declaredContract(rest)
    default: pathPrefix(String(decoding: rest, as: UTF8.self))
    }
}

private let messageID = MessageID(high: 0, low: 1)

private func workerAnswer(_ frame: [UInt8]) {
    guard let answer = try? WorkerAnswer(ScannedFrame(frame), to: messageID) else { return }
    for case let value? in answer.changes.map({ $0.value }) {
        require(jsonTokens(of: value) != nil, "a key of the state would get a value that is not JSON")
    }
    if let starts = answer.starts { startedRuns(starts) }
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
    guard let path = try? ActorPath("/orders/1") else { fatalError("the actor's path is refused") }
    let origin = TurnStarts.Origin(message: messageID, key: nil)
    guard let sendings = try? TurnStarts.sendings(list, of: origin, at: path) else { return }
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
}

private func pathPrefix(_ text: String) {
    guard let prefix = try? ActorPath.prefix(text) else { return }
    require((try? ActorPath.prefix(prefix)) == prefix, "the canonical prefix \(prefix) has another spelling")
}
