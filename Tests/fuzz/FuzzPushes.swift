@testable import MeshSandbox

/// The body of a sandbox's push. However it is divided, the proxy must see each reference that git's server would update.
func fuzzPushes(_ input: [UInt8]) {
    let whole = updates(in: input, pieceBytes: max(1, input.count))
    for size in [1, 7] { require(updates(in: input, pieceBytes: size) == whole, "pieces of \(size) change the result") }
    guard let whole else { return }
    require(whole.count <= PushCommands.updatesMax, "too many updates")
    require(whole.map { "\($0.commit) refs/heads/\($0.branch)" } == serversUpdates(in: input), "a server reads others")
    for update in whole {
        require(update.commit.contains { $0 != "0" }, "a deletion has passed")
        require(!update.branch.utf8.contains("..".utf8), "a branch leaves its directory")
    }
}

/// Nil if the push is refused or incomplete.
private func updates(in input: [UInt8], pieceBytes: Int) -> [PushCommands.Update]? {
    var commands = PushCommands()
    for start in stride(from: 0, to: input.count, by: pieceBytes) {
        do { try commands.append(input[start...].prefix(pieceBytes)) } catch { return nil }
    }
    require(commands.bytes == input, "the body has changed")
    if let update = commands.updates.first, pieceBytes == input.count {
        let parents = PackedCommits(in: commands.pack, tip: update.commit).graph.parents
        require(parents.values.joined().allSatisfy { $0.allSatisfy(\.isHexDigit) }, "a parent could split a request")
    }
    return commands.isComplete ? commands.updates : nil
}

/// Each line without its old id, as a server that checks nothing would read it.
private func serversUpdates(in input: [UInt8]) -> [String] {
    var rest = input[...]
    var found = [String]()
    while let length = Int(String(decoding: rest.prefix(4), as: UTF8.self), radix: 16), length > 0 {
        for line in rest.prefix(length).dropFirst(4).split(separator: 0x0A) where !line.starts(with: "shallow ".utf8) {
            found.append(String(decoding: line.prefix { $0 != 0 }.drop { $0 != 0x20 }.dropFirst(), as: UTF8.self))
        }
        rest = rest.dropFirst(length)
    }
    return found
}
