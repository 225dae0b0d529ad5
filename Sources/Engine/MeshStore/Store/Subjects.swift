public import MeshAPI
internal import MeshCore
internal import Synchronization

/// Publish and subscribe across nodes. Nothing is stored, and a message is delivered at most once.
///
/// A node knows only its own subscribers. The publisher's node offers a message to every member, which delivers it to
/// its plain subscribers and answers with its queue groups. The publisher's node then picks one member for each group.
public final class Subjects: MeshService {
    public enum Delivery: Sendable {
        /// The subscription is in place.
        case ready
        /// Each is a JSON object with `subject`, `headers`, and `text` or `base64`.
        case messages([[UInt8]])
        /// So many messages were lost because the subscriber was too slow.
        case dropped(Int)
        /// Messages may be lost because a publisher's node did not reach this one.
        case missed
    }

    /// The first line of a request between nodes. The payload follows.
    private struct Head: Codable {
        var subject: String
        var headers: [String: String]
        /// Nil for the plain subscribers.
        var group: String?
        /// Only the subscribers of this namespace get it; nil stands for those without one.
        var namespace: String?
    }

    private struct MessageView: Encodable {
        var subject: String
        var headers: [String: String]
        var text: String?
        var base64: String?
    }

    private final class Subscriber: Sendable {
        let pattern: NamePattern
        let group: String?
        let namespace: String?
        let queue: MessageQueue
        let dropped = Atomic(0)
        let hasMissed = Atomic(false)
        let since = ContinuousClock.now

        init(pattern: NamePattern, group: String?, namespace: String?, bytesMax: Int) {
            self.namespace = namespace
            self.pattern = pattern
            self.group = group
            self.queue = MessageQueue(bytesMax: bytesMax)
        }
    }

    /// A member that takes longer misses the message.
    private static let timeout = Duration.seconds(2)

    public let name = "subjects"
    private let mesh: any MeshClient
    private let bufferBytesMax: Int
    private let losses: SubjectLosses
    private let subscribers = Mutex<[Subscriber]>([])

    public init(mesh: any MeshClient, bufferBytesMax: Int = 4 << 20) {
        self.mesh = mesh
        self.losses = SubjectLosses(mesh: mesh)
        self.bufferBytesMax = bufferBytesMax
    }

    /// Returns when the message is in the subscribers' buffers, so one publisher's messages keep their order.
    public func publish(
        _ subject: String, _ payload: [UInt8], headers: [String: String] = [:], in namespace: String? = nil
    ) async throws {
        try NamePattern.checkName(subject, as: "subject")
        try await self.mesh.awaitMesh()
        let head = Head(subject: subject, headers: headers, namespace: namespace)
        var candidates: [String: [NodeID]] = [:]
        let answers = await self.offer(payload, self.mesh.members.map { ($0, head) })
        for (node, groups) in answers {
            for (group, count) in groups { candidates[group, default: []] += repeatElement(node, count: count) }
        }
        let chosen = candidates.compactMap { group, nodes in
            nodes.randomElement().map {
                ($0, Head(subject: subject, headers: headers, group: group, namespace: namespace))
            }
        }
        var unconfirmed = chosen.map(\.0)
        for (node, _) in await self.offer(payload, chosen) {
            if let index = unconfirmed.firstIndex(of: node) { unconfirmed.remove(at: index) }
        }
        self.losses.published(confirmedBy: answers.map(\.0).filter { !unconfirmed.contains($0) })
    }

    /// Publishes to this node's subscribers only, for news that every node learns by itself.
    public func publishLocally(_ subject: String, _ payload: [UInt8], in namespace: String? = nil) {
        for group in self.deliver(Head(subject: subject, headers: [:], namespace: namespace), payload).keys {
            _ = self.deliver(Head(subject: subject, headers: [:], group: group, namespace: namespace), payload)
        }
    }

    /// Delivers until the task is cancelled. Of the subscribers with the same `group`, one gets each message.
    public func subscribe(
        to pattern: NamePattern, group: String? = nil, in namespace: String? = nil,
        _ deliver: (Delivery) async throws -> Void
    ) async throws {
        let subscriber = Subscriber(pattern: pattern, group: group, namespace: namespace, bytesMax: self.bufferBytesMax)
        self.subscribers.withLock { $0.append(subscriber) }
        defer { self.subscribers.withLock { $0.removeAll { $0 === subscriber } } }
        try await deliver(.ready)
        async let _: Void = self.losses.watch(service: self.name) { self.reportLoss(at: $0) }
        while true {
            let messages = try await subscriber.queue.receive().filter { !$0.isEmpty }
            let dropped = subscriber.dropped.exchange(0, ordering: .relaxed)
            let hasMissed = subscriber.hasMissed.exchange(false, ordering: .relaxed)
            if !messages.isEmpty { try await deliver(.messages(messages)) }
            if dropped > 0 { try await deliver(.dropped(dropped)) }
            if hasMissed { try await deliver(.missed) }
        }
    }

    private func reportLoss(at time: ContinuousClock.Instant) {
        for subscriber in self.subscribers.withLock({ $0 }) where subscriber.since <= time {
            // An empty message wakes the subscriber.
            if !subscriber.hasMissed.exchange(true, ordering: .relaxed) { subscriber.queue.append([]) }
        }
    }

    public func receive(notice: [UInt8]) {}

    public func answer(_ request: [UInt8]) async -> [UInt8] {
        guard let end = request.firstIndex(of: 0x0A), let head = try? JSON.decode(Head.self, from: request[..<end])
        else {
            return self.losses.answer(request)
        }
        return JSON.encode(self.deliver(head, Array(request[(end + 1)...])))
    }

    /// Returns the answers of the members that gave one.
    private func offer(_ payload: [UInt8], _ targets: [(NodeID, Head)]) async -> [(NodeID, [String: Int])] {
        await withTaskGroup(of: (NodeID, [String: Int]?).self) { tasks in
            for (node, head) in targets {
                tasks.addTask {
                    let answer = try? await self.mesh.request(
                        Lines.join(head, [payload]), of: self.name, on: node, timeout: Self.timeout)
                    return (node, try? JSON.decode([String: Int].self, from: answer ?? []))
                }
            }
            var answers: [(NodeID, [String: Int])] = []
            for await (node, groups) in tasks { if let groups { answers.append((node, groups)) } }
            return answers
        }
    }

    /// Returns how many matching subscribers each queue group has on this node.
    private func deliver(_ head: Head, _ payload: [UInt8]) -> [String: Int] {
        let matching = self.subscribers.withLock { $0 }.filter {
            $0.namespace == head.namespace && $0.pattern.matches(head.subject)
        }
        var receivers = matching.filter { $0.group == head.group }
        if head.group != nil { receivers = receivers.randomElement().map { [$0] } ?? [] }
        if !receivers.isEmpty {
            let content = Content(payload)
            let message = JSON.encode(
                MessageView(subject: head.subject, headers: head.headers, text: content.text, base64: content.base64))
            for receiver in receivers where (try? receiver.queue.offer(message)) != true {
                receiver.dropped.add(1, ordering: .relaxed)
            }
        }
        return matching.compactMap(\.group).reduce(into: [:]) { $0[$1, default: 0] += 1 }
    }
}
