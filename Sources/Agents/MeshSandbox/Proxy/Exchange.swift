internal import MeshModels
internal import NIOCore
internal import NIOHTTP1

/// Sends one request on one connection, and streams the response back.
struct Exchange: Sendable {
    /// The request may have reached the server.
    struct Interruption: Error {
        let cause: any Error
        /// The program has the head of the server's response, so it cannot get another.
        let isAnswered: Bool
    }

    private static let heldBytesMax = 256 << 10

    let admitted: AdmittedRequest
    let client: ClientConnection
    let upstream: Upstream
    let usage: NetworkUsage
    let transfers: LFSTransfers

    /// Returns whether the server takes another request on this connection.
    func run() async throws -> Bool {
        try self.usage.count(sent: self.admitted.start.bodyBytes)
        var write: Int?
        if self.admitted.isWrite {
            write = try await self.usage.willWrite(self.admitted.request, branches: self.admitted.updates.map(\.text))
        }
        // A server may answer before it has read the body.
        async let uploaded = self.upload()
        var head: HTTPResponseHead?
        do {
            let first = try await self.startOfResponse()
            guard let received = first.head, received.status.code >= 200 else { throw HTTPParserError.invalidStatus }
            if let write {
                await self.usage.didWrite(write, status: Int(received.status.code))
            } else {
                self.usage.didRead(from: self.admitted.rule.origin)
            }
            self.transfers.note(received, to: self.admitted.request)
            await self.reportCredentials(after: received)
            let shown = try await self.withoutCredentials(first)
            head = received
            try await self.download(shown.with(head: shown.head.map(self.forwarded)))
        } catch {
            self.upstream.close()
            let failure = await uploaded
            throw Interruption(cause: failure ?? error, isAnswered: head != nil)
        }
        if let failure = await uploaded { throw Interruption(cause: failure, isAnswered: true) }
        return head?.isKeepAlive == true && !self.admitted.endsUpstream
    }

    /// No program knows what the rule has added, and no person may read the call's result.
    private func reportCredentials(after head: HTTPResponseHead) async {
        let rule = self.admitted.rule
        if let credential = rule.credential, head.headers.refusesCredential(at: head.status.code) {
            await self.usage.noteRefused(credential, by: rule.origin, status: head.status.code)
        }
        guard head.status == .unauthorized else { return }
        let advice = rule.credential == nil ? "has no headers with credentials" : "may have a wrong or expired secret"
        self.usage.report("the server has answered with 401; the rule for \(rule.url) \(advice)")
    }

    /// Replaces an answer of Git LFS as a whole, and leaves all others as they are.
    private func withoutCredentials(_ first: MessagePiece<HTTPResponseHead>) async throws
        -> MessagePiece<HTTPResponseHead>
    {
        guard let head = first.head, LFSAnswer.isNeeded(for: self.admitted.request, status: head.status) else {
            return first
        }
        var piece = first
        var body = [UInt8]()
        while true {
            try self.usage.count(received: piece.bodyBytes)
            for bytes in piece.body { body += bytes.readableBytesView }
            guard body.count <= LFSAnswer.bytesMax else {
                throw Refusal("the answer of Git LFS has more than \(LFSAnswer.bytesMax >> 20) MiB")
            }
            if piece.isLast { break }
            piece = try await self.upstream.responses.next()
        }
        return try LFSAnswer(admitted: self.admitted, transfers: self.transfers).replacing(head, body: body)
    }

    /// git's server sends its head before it has read a push, so only the end of that response shows an outcome.
    private func startOfResponse() async throws -> MessagePiece<HTTPResponseHead> {
        var piece = try await self.upstream.responses.next()
        guard !self.admitted.updates.isEmpty, let head = piece.head, head.status.code == 200 else { return piece }
        var held = ByteBuffer()
        while !piece.isLast, held.readableBytes < Self.heldBytesMax {
            for bytes in piece.body { held.writeImmutableBuffer(bytes) }
            piece = try await self.upstream.responses.next()
        }
        return MessagePiece(head: head, body: [held] + piece.body, isLast: piece.isLast)
    }

    /// Returns the failure of the program's side. If the server stops reading, the rest of the body is dropped.
    private func upload() async -> (any Error)? {
        var piece = self.admitted.start
        do {
            while true {
                try? await self.upstream.send(piece)
                if piece.isLast { return nil }
                piece = try await self.client.requests.next()
                try self.usage.count(sent: piece.bodyBytes)
            }
        } catch {
            self.upstream.close()
            return error
        }
    }

    private func download(_ first: MessagePiece<HTTPResponseHead>) async throws {
        var piece = first
        while true {
            try self.usage.count(received: piece.bodyBytes)
            try await piece.send(to: self.client.channel)
            if piece.isLast { return }
            piece = try await self.upstream.responses.next()
        }
    }

    private func forwarded(_ head: HTTPResponseHead) -> HTTPResponseHead {
        let request = self.admitted.request.head
        var headers = ForwardedHeaders.passing(head.headers)
        let hasBody = request.method != .HEAD && ![204, 304].contains(head.status.code)
        if hasBody, request.version == .http1_1, !headers.contains(name: "Content-Length") {
            headers.add(name: "Transfer-Encoding", value: "chunked")
        }
        if !request.keepsConnection { headers.add(name: "Connection", value: "close") }
        return HTTPResponseHead(version: .http1_1, status: head.status, headers: headers)
    }
}

extension HTTPRequestHead {
    /// NIO's decoder stops after a request that offers an upgrade.
    var keepsConnection: Bool {
        self.version == .http1_1 && self.isKeepAlive && !self.headers.contains(name: "Upgrade")
    }
}
