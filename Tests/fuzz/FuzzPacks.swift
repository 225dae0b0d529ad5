@testable import MeshSandbox

/// The objects of a push. zlib's checksum would stop nearly every changed pack, so the input has them uncompressed.
@Sendable func fuzzPacks(_ bytes: [UInt8]) {
    var input = FuzzInput(bytes)
    var objects: [UInt8] = []
    var count: UInt8 = 0
    while !input.isAtEnd, count < 16 {
        let kind = input.byte() % 8
        let base = input.run()
        let content = input.run()
        objects += objectHeader(kind: kind, size: content.count)
        objects += base
        objects += storedBlock(content)
        count += 1
    }
    let header: [UInt8] = Array("PACK".utf8) + [0, 0, 0, 2, 0, 0, 0, count]
    let pack = header + objects
    let graph = PackedCommits(in: pack[...], tip: String(repeating: "1", count: 40)).graph
    require(graph.parents.count <= Int(count), "a pack has more commits than objects")
    for (commit, parents) in graph.parents {
        require(parents.allSatisfy { $0.allSatisfy(\.isHexDigit) }, "a parent could split a request")
        require(graph.walk(from: commit).inside.first == commit, "a history lacks its tip")
    }
}

/// The size has four bits in the first byte, and seven in each of the other two.
private func objectHeader(kind: UInt8, size: Int) -> [UInt8] {
    let first: UInt8 = 0x80 | kind << 4 | UInt8(size & 0x0F)
    let second: UInt8 = 0x80 | UInt8((size >> 4) & 0x7F)
    return [first, second, UInt8(size >> 11)]
}

/// A zlib stream of one block without compression (RFC 1950 and 1951).
private func storedBlock(_ content: [UInt8]) -> [UInt8] {
    var (sum, sumOfSums) = (1, 0)
    for byte in content {
        sum = (sum + Int(byte)) % 65_521
        sumOfSums = (sumOfSums + sum) % 65_521
    }
    let (low, high) = (UInt8(content.count & 0xFF), UInt8(content.count >> 8))
    let start: [UInt8] = [0x78, 0x01, 0x01, low, high, ~low, ~high]
    let checksum: [Int] = [sumOfSums >> 8, sumOfSums, sum >> 8, sum]
    return start + content + checksum.map { UInt8(truncatingIfNeeded: $0) }
}
