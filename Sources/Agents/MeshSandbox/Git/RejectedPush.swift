internal import NIOCore
internal import NIOHTTP1

/// A refusal in the form of a git server's report. git prints its reason, whereas it drops the text of a 403 to a push.
struct RejectedPush: Error {
    let refusal: Refusal
    private let branches: [String]
    private let hasSideBand: Bool

    /// Nil if the client reads no report.
    init?(_ commands: PushCommands, for refusal: Refusal) {
        guard commands.capabilities.contains(where: { $0.hasPrefix("report-status") }) else { return nil }
        self.refusal = refusal
        self.branches = commands.updates.map(\.branch) + [commands.deletedBranch].compactMap(\.self)
        self.hasSideBand = commands.capabilities.contains("side-band-64k")
    }

    var response: MessagePiece<HTTPResponseHead> {
        let reason = self.refusal.reason.prefix(1_000).replacing("\n", with: " ")
        let lines = ["unpack ok\n"] + self.branches.map { "ng refs/heads/\($0) meshnode: \(reason)\n" }
        var packets = lines.map { PacketLine.of($0) } + [PacketLine.flush]
        if self.hasSideBand {
            packets = packets.map { PacketLine.of(bytes: [PacketLine.dataBand] + $0) } + [PacketLine.flush]
        }
        let body = ByteBuffer(bytes: packets.joined())
        let headers: HTTPHeaders = [
            "Content-Type": "application/x-git-receive-pack-result", "Content-Length": "\(body.readableBytes)",
            "Connection": "close",
        ]
        let head = HTTPResponseHead(version: .http1_1, status: .ok, headers: headers)
        return MessagePiece(head: head, body: [body], isLast: true)
    }
}
