internal import Logging
internal import MeshAPI
public import MeshCore
internal import Metrics

extension Runtime: PeerHandler {
    public func received(_ frame: PeerFrame, from node: NodeID) {
        if self.partitions.received(frame, from: node) { return }
        do throws(WireError) {
            switch frame.kind {
            case .definitions:
                let body = try DefinitionsFrame(decoding: frame.body)
                self.definitionTable.received(body, correlation: frame.correlation, from: node)
            case .query: self.answer(try QueryFrame(decoding: frame.body), number: frame.correlation, of: node)
            case .answer: self.requests.answered(frame.correlation, by: node, .listing(frame.body))
            case .membership, .keyring, .diagnosis, .heartbeat, .consensus, .snapshot, .partition, .placement,
                .hosting, .relay:
                break
            }
        } catch {
            self.metrics.malformed.increment()
            self.logger.debug(
                "cannot parse a frame",
                metadata: ["kind": "\(frame.kind)", "from": "\(node.short)", "reason": "\(error)"])
        }
    }

    private func answer(_ query: QueryFrame, number: UInt64, of node: NodeID) {
        @Sendable func reply(_ body: [UInt8]) {
            _ = self.transmit(PeerFrame(kind: .answer, correlation: number, body: body), to: node)
        }
        switch query {
        case .partitions: reply(PartitionListing(partitions: self.partitions.status).encoded())
        // Whoever leads no longer says nothing.
        case .actor(let path): if let place = self.partitions.place(of: path) { reply(place.encoded()) }
        case .digests(let skipped):
            // The asking node would wait long for an answer. An empty one makes it report this node as missing.
            let question = DigestQuestion(node: node, number: number, skipped: skipped)
            if case .dropped = self.digestQuestions.continuation.yield(question) { reply([]) }
        case .adminRequest(let adminRequest): self.partitions.meta.grant(adminRequest) { reply($0.encoded()) }
        case .deadLetters(let query): self.partitions.answer(query) { reply($0.encoded()) }
        case .logs(let query): reply(self.journal.logs(query).encodedLogs())
        case .version: reply(VersionAnswer(version: self.localVersion()).encoded())
        case .request(let service, let timeout, let body):
            self.services.received(request: body, for: service, timeout: timeout, number: number, from: node)
        case .notice(let service, let body): self.services.received(notice: body, for: service)
        case .drain: reply(DrainAnswer(actors: self.partitions.hosted.drain()).encoded())
        }
    }

    /// Whoever asked this member learns that no answer will come. Its own requests go on here: an outcome that it does not
    /// wait for any more is a frame that meets nobody.
    public func disconnected(_ node: NodeID) {
        self.partitions.disconnected(node)
        self.requests.disconnected(node)
    }
}
