@testable import MeshEngine
@testable import MeshJournal

/// Sends a person's requests to any node that is running.
final class SimulatedAdmin: @unchecked Sendable {
    private final class Reply<Value>: @unchecked Sendable {
        var result: Result<Value, any Error>?
    }

    private(set) var refusal = ""
    private let world: World
    private let scheduler = Scheduler.shared

    init(in world: World) { self.world = world }

    /// Returns false once the seed is over.
    func pause(_ milliseconds: Int = 200) async -> Bool {
        try? await Task.sleep(for: .milliseconds(milliseconds))
        return !self.world.isOver
    }

    /// Nil if it has failed. It is not repeated, since a settlement may no longer be true.
    func request<Value: Sendable>(_ body: @escaping @Sendable (AgentService) async throws -> Value) async
        -> Value?
    {
        var node = self.scheduler.pick(self.world.nodes)
        while !node.isRunning, await self.pause() { node = self.scheduler.pick(self.world.nodes) }
        let reply = Reply<Value>()
        node.spawn { engine in
            do { reply.result = .success(try await body(engine.service(for: .admin))) } catch {
                reply.result = .failure(error)
            }
        }
        while reply.result == nil, node.engine != nil, await self.pause(20) {}
        do { return try reply.result?.get() } catch {
            self.refusal = "The last refusal: \(error)"
            self.world.note("> \(self.refusal)")
            _ = await self.pause(1_000)
            return nil
        }
    }
}
