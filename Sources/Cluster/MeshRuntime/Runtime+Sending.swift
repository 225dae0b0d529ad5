internal import Glibc
public import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshMembership
internal import MeshPlacement

extension Runtime {
    /// Returns once the message is committed, or handed to the leader of its partition if it is ephemeral.
    public func send(_ message: OutgoingMessage) async throws -> MessageReceipt {
        MessageReceipt(
            id: try await self.submit(message, isCall: false).id, path: message.path.description,
            count: message.isBatch ? MessageBatch.count(in: message.body) : nil)
    }

    /// Sends and waits for the reply until the deadline.
    public func call(_ message: OutgoingMessage) async throws -> MessageReply {
        try await self.submit(message, isCall: true)
    }

    /// To the leader of the path's partition, for as long as the client waits.
    private func submit(_ message: OutgoingMessage, isCall: Bool) async throws -> MessageReply {
        try message.validate(isCall: isCall)
        if !self.knowsMesh, self.installed.kind(at: message.path) != nil { try await self.awaitMesh() }
        let order = self.order(message, isCall: isCall, id: MessageID.drawn(1)[0])
        return try await self.complete(order, after: await self.attempt(order))
    }

    /// The message must be valid.
    func order(_ message: OutgoingMessage, isCall: Bool, id: MessageID) -> MessageOrder {
        let want = isCall ? Requests.Want.outcome : .acceptance
        let kind = want == .outcome ? Envelope.Kind.ask : message.isBatch ? .batch : .tell
        // A call nobody waits for any more need not run; a sent message waits as long as it must.
        let limit = message.timeout ?? (want == .outcome ? self.configuration.timeout : nil)
        // Read before the other clock: a message must not run after its caller was told that its time is over.
        let expiry = self.wallClock(after: limit)
        // Who only sends waits to hear that it is accepted, however long the message itself may wait.
        let waitLimit = message.waitLimit ?? self.configuration.timeout
        let deadline = MonotonicClock.now + (want == .outcome ? limit ?? waitLimit : min(limit ?? waitLimit, waitLimit))
        let scope = message.caller?.keyScope ?? []
        var envelope = Envelope(
            Message(
                id: id, sender: message.sender, body: message.body, deadline: expiry,
                idempotency: message.idempotencyKey.map { Fingerprint(ofKey: $0, path: message.path, scope: scope) }),
            kind: kind, priority: message.priority, trace: message.trace)
        // A token exists only after the gate, and its message must never pass for that of a trusted caller.
        if let caller = message.caller, caller.user != nil || self.supports(.currentFormats) {
            envelope.caller = caller
        }
        let methods = kind == .ask ? self.partitions.hosted.kinds.methods(at: message.path) : nil
        // A read stores nothing, so there is nothing that its key could find again.
        if methods?.role(of: envelope) == .read { envelope.message.idempotency = nil }
        // The key for a system actor may be a user's key for something else, such as a signal.
        if let key = message.idempotencyKey, let slot = KeySlot(key: key, path: message.path, scope: scope),
            self.installed.kind(at: message.path) == nil
        {
            envelope.assign(slot, isSupported: self.supports(.currentFormats))
        }
        let letter = Letter(message.path, envelope, notBefore: self.wallClock(after: message.delay))
        let visible = methods?.visibleID(of: envelope)
        return MessageOrder(
            letter: letter, delivery: message.delivery == .ephemeral ? .ephemeral : .durable, want: want,
            deadline: deadline, visibleID: visible == id ? nil : visible)
    }

    /// Returns the reply, or throws the error, that follows from the answer to the first attempt.
    func complete(_ order: MessageOrder, after answer: Answer) async throws -> MessageReply {
        let answer = await self.followUp(answer, to: order)
        if let reply = order.reply(in: answer) { return reply }
        if case .outcome(_, .failed(let error)) = answer { throw error }
        throw self.error(for: answer, to: order.letter.path)
    }

    /// Adds what this node knows to the reason for a refusal.
    private func followUp(_ answer: Answer, to order: MessageOrder) async -> Answer {
        let letter = order.letter
        guard case .outcome(let id, .failed(let error)) = answer, error.accepted == .no else { return answer }
        if error.code == .notFound {
            // The leader may not have heard yet of a definition that this node knows. Frames to it keep their order.
            guard let leader = self.partitions.leader(of: letter.path), leader != self.directory.localID,
                self.definitionTable.push(matching: letter.path, to: leader)
            else { return answer }
            return await self.attempt(order)
        }
        guard let obstacle = self.partitions.meta.obstacle else {
            if error.hint.isEmpty, let reason = self.reasonForNoLeader(at: letter.path) {
                var error = error
                error.hint = reason
                return .outcome(id, .failed(error))
            }
            return answer
        }
        return .outcome(id, .failed(self.explained(error, by: obstacle)))
    }

    /// What speaks against a leader of the path's partition, as far as this node sees; nil if it has one, or shall soon.
    func reasonForNoLeader(at path: ActorPath) -> String? {
        let partition = self.partitions.configuration.placement.partition(of: path)
        guard self.partitions.leader(of: path) == nil, let placed = self.partitions.placed(partition) else {
            return nil
        }
        let present = self.directory.placeable
        let away = placed.replicas.filter { !present.contains($0) }.map { self.name(of: $0) }.sorted()
        // With a majority there it is only a matter of a moment.
        guard away.count > (placed.replicas.count - 1) / 2 else { return nil }
        return
            "its partition has replicas on "
            + "\(placed.replicas.map { self.name(of: $0) }.sorted().joined(separator: ", ")); start the "
            + "nodes that are down: \(away.joined(separator: ", "))"
    }

    /// Whoever leads could not be found because nobody does.
    private func explained(_ error: MeshError, by obstacle: FoundingVote.Obstacle) -> MeshError {
        let (text, fix) = self.partitions.meta.told(obstacle)
        var error = error
        error.message += "; \(text)"
        error.hint = fix
        return error
    }

    private func attempt(_ order: MessageOrder) async -> Answer {
        await self.requests.perform(
            to: nil, want: order.want, deadline: order.waitLimit,
            abandon: { self.partitions.abandon($0, to: order.letter.path) },
            { number in self.partitions.route(number, order.letter, order.delivery, deadline: order.deadline) })
    }

    func wallClock(after duration: Duration?) -> UInt64? {
        guard let duration else { return nil }
        let milliseconds = UInt64(clamping: max(1, duration.nanoseconds / 1_000_000))
        return self.configuration.wallClock().addingReportingOverflow(milliseconds).partialValue
    }

    private func error(for answer: Answer, to path: ActorPath) -> any Error {
        switch answer {
        case .expired(let accepted):
            MeshError(
                .deadlineExceeded, "no answer from \(path) before the deadline",
                accepted: accepted ? .yes : .unknown)
        case .disconnected:
            MeshError(
                .unavailable, "the connection broke before \(path) answered",
                hint: "send again with the same idempotency key, if there was one", accepted: .unknown,
                retryAfter: .seconds(1))
        case .closed(let accepted):
            MeshError(
                .unavailable, "this node is shutting down", accepted: accepted, retryAfter: .seconds(1))
        case .tooMany:
            MeshError(
                .overloaded, "\(self.configuration.requestsMax) requests wait for an answer", retryAfter: .seconds(1))
        case .cancelled: CancellationError()
        case .accepted, .outcome, .reply, .listing, .acknowledged:
            MeshError(.internalError, "received an unexpected kind of response", accepted: .unknown)
        }
    }
}

extension MessageID {
    /// By the kernel: two copies of a virtual machine that go on from one image must not name two messages alike.
    static func drawn(_ count: Int) -> [MessageID] {
        var ids = [MessageID](repeating: MessageID(high: 0, low: 0), count: count)
        // The kernel gives at most 256 bytes at once. The buffer is the array's, and is used only within the closure.
        unsafe ids.withUnsafeMutableBytes { bytes in
            for start in stride(from: 0, to: bytes.count, by: 256) {
                guard unsafe getentropy(bytes.baseAddress?.advanced(by: start), min(256, bytes.count - start)) == 0
                else {
                    preconditionFailure("the kernel gives no random numbers: error \(errno)")
                }
            }
        }
        return ids
    }
}

extension OutgoingMessage {
    func validate(isCall: Bool) throws(MeshError) {
        guard self.body.count <= Message.bodyBytesMax else {
            throw MeshError(
                .tooLarge, "the body has \(self.body.count) bytes, more than \(Message.bodyBytesMax)")
        }
        guard self.sender.utf8.count <= Message.senderBytesMax else {
            throw MeshError(.invalidArgument, "the sender has more than \(Message.senderBytesMax) bytes")
        }
        if let key = self.idempotencyKey {
            guard 1...Message.idempotencyKeyBytesMax ~= key.utf8.count else {
                throw MeshError(
                    .invalidArgument, "an idempotency key must have 1 to \(Message.idempotencyKeyBytesMax) bytes")
            }
            guard self.delivery == .durable else {
                throw MeshError(
                    .invalidArgument, "an ephemeral message cannot have an idempotency key",
                    hint: "send it as durable, or without the key")
            }
        }
        guard !self.isBatch || !isCall else {
            throw MeshError(.invalidArgument, "a batch has no reply", hint: "send it, or call with one message")
        }
        if let timeout = self.timeout, timeout <= .zero {
            throw MeshError(.deadlineExceeded, "the deadline has passed already")
        }
        guard let delay = self.delay else { return }
        guard !isCall, self.delivery == .durable else {
            throw MeshError(
                .invalidArgument, "only a durable message without a reply can be delayed",
                hint: "send it instead of calling, and not as ephemeral")
        }
        if let timeout = self.timeout, timeout <= delay {
            throw MeshError(
                .invalidArgument, "the deadline of the message is not after its delivery time",
                hint: "both count from now: extend the deadline, or shorten the delay")
        }
    }
}
