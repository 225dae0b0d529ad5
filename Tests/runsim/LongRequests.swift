import MeshAPI
import MeshCore

/// The requests that rely on their connection instead of a timeout: those of pipes, and offers that wait for a worker.
///
/// Such a request may be late, but is never doubled, and is lost only if both ends are told.
final class LongRequests: @unchecked Sendable {
    private final class Request: @unchecked Sendable {
        let ends: [SimulatedNode]
        let answer: (Result<[UInt8], any Error>) -> Void
        var handler: Task<Void, Never>?
        var isReset = false

        init(ends: [SimulatedNode], answer: @escaping (Result<[UInt8], any Error>) -> Void) {
            (self.ends, self.answer) = (ends, answer)
        }
    }

    private var open: [Request] = []
    private unowned let world: World
    private let scheduler = Scheduler.shared

    init(in world: World) { self.world = world }

    func request(
        _ body: [UInt8], of service: any MeshService, from sender: SimulatedNode, to receiver: SimulatedNode,
        then answer: @escaping (Result<[UInt8], any Error>) -> Void
    ) {
        let request = Request(ends: [sender, receiver], answer: answer)
        self.open.append(request)
        self.scheduler.after(self.world.latency, on: receiver) {
            guard !request.isReset else { return }
            request.handler = Task {
                let reply = await service.answer(body)
                self.scheduler.after(self.world.latency, on: sender) {
                    self.open.removeAll { $0 === request }
                    if !request.isReset { request.answer(.success(reply)) }
                }
            }
        }
    }

    /// Breaks the connections between the nodes with these indexes. Each end notices that in its own time.
    func reset(where isBroken: ([Int]) -> Bool) {
        let delays =
            self.open.isEmpty ? [] : (0..<3).map { _ in self.scheduler.draw(0...self.scheduler.pick([3, 3_000])) }
        for request in self.open where isBroken(request.ends.map(\.index)) {
            request.isReset = true
            let (sender, receiver) = (request.ends[0], request.ends[1])
            self.scheduler.after(delays[sender.index], on: sender) {
                request.answer(.failure(MeshError(.unavailable, "the connection broke", accepted: .unknown)))
            }
            self.scheduler.after(delays[receiver.index], on: receiver) { request.handler?.cancel() }
        }
        self.open.removeAll(where: \.isReset)
    }
}
