internal import NIOCore
internal import NIOHTTP1

/// Asks a repository about its commits, as the start of a fetch would (gitprotocol-http).
///
/// It speaks version 0 of git's protocol, which every forge has. It needs no API, and downloads no object.
struct RemoteHistory: Sendable {
    /// A server may answer before it has read a longer list, and then drop the rest.
    static let commitsMax = 256
    private static let service = "git-upload-pack"
    private static let answerBytesMax = 1 << 20
    private static let unexpected = Refusal("the server's answer is not what git sends", status: .badGateway)

    /// Nil if the repository has none.
    private(set) var defaultBranch: (name: String?, commit: String)?
    /// A request must want something. Nil if the repository is empty.
    private var anyTip: String?
    private let rule: NetworkRule
    private let loop: any EventLoop

    /// The rule's URL is the repository's.
    init(of rule: NetworkRule, on loop: any EventLoop) async throws {
        self.rule = rule
        self.loop = loop
        var flushes = 0
        var words = [String]()
        try await self.send(to: "info/refs?service=" + Self.service, body: nil) { packet in
            if packet.isEmpty { flushes += 1 }
            if flushes == 1, !packet.isEmpty { words = Self.words(of: packet) }
            return flushes == 2 || !words.isEmpty
        }
        guard words.count >= 2, words[1] != "capabilities^{}" else { return }
        guard PushCommands.isID(Array(words[0].utf8)[...]) else { throw Self.unexpected }
        self.anyTip = words[0]
        let link = "symref=HEAD:refs/heads/"
        let name = words.first { $0.hasPrefix(link) }.map { String($0.dropFirst(link.count)) }
        if words[1] == "HEAD" { self.defaultBranch = (name, words[0]) }
    }

    /// Those of the commits that the repository has.
    func known(among commits: [String]) async throws -> [String] {
        guard let tip = self.anyTip else { return [] }
        var known = [String]()
        try await self.send(to: Self.service, body: Self.request(for: tip, having: commits) + PacketLine.flush) {
            let words = Self.words(of: $0)
            if words.count == 3, words[0] == "ACK", words[2] == "common" { known.append(words[1]) }
            return words == ["NAK"]
        }
        return known
    }

    /// Whether the commit is one of `tips`, or an ancestor of one. A fetch of it then gets an empty pack.
    func has(_ commit: String, inHistoryOf tips: [String]) async throws -> Bool {
        let headerBytes = 12
        var pack = [UInt8]()
        try await self.send(to: Self.service, body: Self.request(for: commit, having: tips) + PacketLine.of("done\n")) {
            if $0.first == PacketLine.dataBand { pack += $0.dropFirst() }
            return pack.count >= headerBytes
        }
        guard pack.starts(with: "PACK".utf8) else { throw Self.unexpected }
        return pack[8..<headerBytes].allSatisfy { $0 == 0 }
    }

    private static func request(for wanted: String, having commits: [String]) -> [UInt8] {
        let format = wanted.utf8.count == 64 ? " object-format=sha256" : ""
        let want = PacketLine.of("want \(wanted) multi_ack_detailed side-band-64k no-progress\(format)\n")
        return want + PacketLine.flush + commits.prefix(Self.commitsMax).flatMap { PacketLine.of("have \($0)\n") }
    }

    private static func words(of packet: ArraySlice<UInt8>) -> [String] {
        packet.split { $0 <= 0x20 }.map { String(decoding: $0, as: UTF8.self) }
    }

    /// Gives the packets of the answer to `isEnough` until it returns true. A flush packet is empty.
    private func send(to path: String, body: [UInt8]?, until isEnough: (ArraySlice<UInt8>) -> Bool) async throws {
        var headers = try await self.rule.addedHeaders().headers
        headers.add(name: "User-Agent", value: "git/meshnode")
        if let body {
            headers.add(name: "Content-Type", value: "application/x-\(Self.service)-request")
            headers.add(name: "Content-Length", value: "\(body.count)")
        }
        let uri = "/" + (self.rule.prefix + [path]).joined(separator: "/")
        let head = HTTPRequestHead(version: .http1_1, method: body == nil ? .GET : .POST, uri: uri, headers: headers)
        let upstream = try await Upstream.open(for: self.rule, on: self.loop)
        defer { upstream.close() }
        try await upstream.send(MessagePiece(head: head, body: [ByteBuffer(bytes: body ?? [])], isLast: true))
        var bytes = [UInt8]()
        var position = 0
        while bytes.count < Self.answerBytesMax {
            let piece = try await upstream.responses.next()
            if let status = piece.head?.status, status != .ok {
                throw Refusal("the server has answered with \(status.code)", status: .badGateway)
            }
            for part in piece.body { bytes += part.readableBytesView }
            while let length = PushCommands.packetLength(of: bytes[position...]), position + length <= bytes.count {
                let packet = bytes[position...].prefix(length).dropFirst(PacketLine.flush.count)
                guard !packet.starts(with: "ERR ".utf8) else {
                    throw Refusal("the repository has changed since git has read it", status: .badGateway)
                }
                if isEnough(packet) { return }
                position += PacketLine.flush.count + packet.count
            }
            if piece.isLast { break }
        }
        throw Self.unexpected
    }
}
