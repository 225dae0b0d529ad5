internal import MeshAPI
package import MeshCore
package import MeshMailboxes
internal import Synchronization

/// The actors that this node follows. It receives their news, and runs the requests to their leaders.
final class EventSubscriptions: MeshService {
    typealias Receiver = @Sendable (EventNews) -> Void
    typealias Job = @Sendable () async -> Void

    private struct State {
        var receivers: [ActorPath: Receiver] = [:]
        /// A partition is listed for as long as a task renews its registrations.
        var partitions: [Partition: Set<ActorPath>] = [:]
    }

    static let serviceName = "meshnode.events"

    let name = EventSubscriptions.serviceName
    private let state = Mutex(State())
    /// A followed actor has at most one job, and so has a partition.
    private let jobs = AsyncStream.makeStream(of: Job.self)

    func run() async {
        await withDiscardingTaskGroup { group in
            for await job in self.jobs.stream { group.addTask { await job() } }
        }
    }

    func start(_ job: @escaping Job) { self.jobs.continuation.yield(job) }

    /// Returns whether the partition needs a task that renews its registrations.
    func add(_ path: ActorPath, in partition: Partition, _ receive: @escaping Receiver) -> Bool {
        self.state.withLock { state in
            defer { state.partitions[partition, default: []].insert(path) }
            state.receivers[path] = receive
            return state.partitions[partition] == nil
        }
    }

    func remove(_ path: ActorPath, in partition: Partition) {
        self.state.withLock { state in
            state.receivers[path] = nil
            state.partitions[partition]?.remove(path)
        }
    }

    /// Nil ends the partition's task.
    func pathsToRenew(in partition: Partition) -> [ActorPath]? {
        self.state.withLock { state in
            if state.partitions[partition]?.isEmpty == true { state.partitions[partition] = nil }
            return state.partitions[partition].map { Array($0) }
        }
    }

    func deliver(_ list: EventNews.List) {
        for (path, news) in list { self.state.withLock { $0.receivers[path] }?(news) }
    }

    func receive(notice: [UInt8]) { self.deliver((try? EventNews.decode(notice)) ?? []) }

    func answer(_ request: [UInt8]) async -> [UInt8] { [] }
}

extension Runtime: ActorEventSource {
    private static let eventReadTimeout = Duration.seconds(5)
    private static let renewalPause = Duration.milliseconds(100)
    /// So many paths fit into one frame.
    private static let renewedPathsMax = 1_024

    package func follow(_ path: ActorPath, _ receive: @escaping @Sendable (EventNews) -> Void) {
        let partition = self.partitions.partition(of: path)
        guard self.eventSubscriptions.add(path, in: partition, receive) else { return }
        self.eventSubscriptions.start { await self.keepRegistered(in: partition) }
    }

    package func unfollow(_ path: ActorPath) {
        self.eventSubscriptions.remove(path, in: self.partitions.partition(of: path))
    }

    package func readEvents(
        of path: ActorPath, after number: UInt64?, done: @escaping @Sendable (Result<EventPage, MeshError>) -> Void
    ) {
        self.eventSubscriptions.start {
            let request = EventRequest(.read(path: path.description, after: number), from: self.localNode)
            do {
                let answer = try await self.askLeader(
                    .events(request), of: self.partitions.partition(of: path), timeout: Self.eventReadTimeout)
                done(.success(try EventPage(decoding: answer)))
            } catch {
                // A listener retries `unavailable`, and not the other errors of a request between nodes.
                let cause = (error as? MeshError)?.message ?? "the node is shutting down"
                done(
                    .failure(
                        MeshError(
                            .unavailable, "cannot read the events of \(path): \(cause)",
                            hint: "listen again from the last position, at any node", retryAfter: .seconds(1))))
            }
        }
    }

    /// One request waits at the leader for all the followed actors of a partition, and ends when the leader does.
    private func keepRegistered(in partition: Partition) async {
        while (try? await Task.sleep(for: Self.renewalPause)) != nil,
            let paths = self.eventSubscriptions.pathsToRenew(in: partition)
        {
            await withDiscardingTaskGroup { group in
                for start in stride(from: 0, to: paths.count, by: Self.renewedPathsMax) {
                    let some = Array(paths[start...].prefix(Self.renewedPathsMax))
                    group.addTask { await self.renewRegistrations(for: some, in: partition) }
                }
            }
        }
    }

    private func renewRegistrations(for paths: [ActorPath], in partition: Partition) async {
        let request = EventRequest(.renew(paths: paths.map(\.description)), from: self.localNode)
        let answer = try? await self.askLeader(
            .events(request), of: partition, timeout: EventPublisher.renewalTime + .seconds(3))
        let list = answer.flatMap { try? EventNews.decode($0) }
        self.eventSubscriptions.deliver(list ?? paths.map { ($0, .unregistered) })
    }
}
