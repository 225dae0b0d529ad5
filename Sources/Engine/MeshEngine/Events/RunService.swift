internal import MeshAPI
internal import MeshRunActors
internal import MeshStore
internal import Synchronization

/// The part of runs that bypasses the log: notices from run actors, and the chunks of the steps executing on this node.
final class RunService: MeshService {
    /// Ends its subscription when it is released.
    final class Subscription: Sendable {
        private let end: @Sendable () -> Void

        fileprivate init(_ end: @escaping @Sendable () -> Void) { self.end = end }
        deinit { self.end() }
    }

    /// Asks for the items of a step from a position, and waits if there are none yet.
    struct Request: Codable {
        var step: String
        var from: Int
    }

    private struct State {
        var subscribers: [[UInt8]: [Int: @Sendable ([[UInt8]]) -> Void]] = [:]
        var lastSubscriber = 0
        var steps: [String: LiveStep] = [:]
    }

    static let name = Topic.service
    /// How long a step's items stay after its end, for readers that are slightly behind.
    static let linger = Duration.seconds(3)

    private let state = Mutex(State())

    var name: String { Self.name }

    func subscribe(to topic: Topic, _ handler: @escaping @Sendable (_ lines: [[UInt8]]) -> Void) -> Subscription {
        let key = topic.bytes
        let id = self.state.withLock { state in
            state.lastSubscriber += 1
            state.subscribers[key, default: [:]][state.lastSubscriber] = handler
            return state.lastSubscriber
        }
        return Subscription {
            // The handler is released outside the lock.
            _ = self.state.withLock { state in
                defer { if state.subscribers[key]?.isEmpty == true { state.subscribers[key] = nil } }
                return state.subscribers[key]?.removeValue(forKey: id)
            }
        }
    }

    func receive(notice: [UInt8]) {
        let topic = Array(notice.prefix { $0 != 0x0A })
        guard let subscribers = self.state.withLock({ $0.subscribers[topic] }) else { return }
        let lines = Array(Lines.split(notice).dropFirst())
        for handler in subscribers.values { handler(lines) }
    }

    static func name(ofStep key: String, attempt: Int, run: String) -> String { "\(run)/\(attempt)/\(key)" }

    /// Makes a step's items readable while `body` runs, and for a moment afterwards.
    func withLiveStep<Result>(named name: String, _ body: (LiveStep) async throws -> Result) async rethrows -> Result {
        let step = LiveStep()
        self.state.withLock { $0.steps[name] = step }
        defer {
            step.end()
            if step.isEmpty {
                self.state.withLock { $0.steps[name] = nil }
            } else {
                Task {
                    try? await Task.sleep(for: Self.linger)
                    _ = self.state.withLock { $0.steps.removeValue(forKey: name) }
                }
            }
        }
        return try await body(step)
    }

    func answer(_ request: [UInt8]) async -> [UInt8] {
        guard let request = try? JSON.decode(Request.self, from: request),
            let step = self.state.withLock({ $0.steps[request.step] })
        else { return JSON.encode(LiveStep.Page(first: 0, items: [], isEnded: true)) }
        return JSON.encode(await step.page(from: request.from))
    }
}
