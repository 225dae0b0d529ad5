internal import MeshAPI
internal import MeshRuns
internal import MeshSupport
internal import Synchronization

/// The signals that a run in this process has not received yet.
final class Mailbox: Sendable {
    struct Letter {
        /// Counts the signals in the order of their arrival.
        var number: Int
        var name: String
        var input: ExactJSON
    }

    static let countMax = 1_000

    private let waiting = Mutex<[Letter]>([])
    private let count = Atomic(0)
    private let arrived = Signal(period: .seconds(60))

    func add(_ input: ExactJSON, named name: String) throws(AgentError) {
        try self.waiting.withLock { waiting throws(AgentError) in
            guard waiting.count < Self.countMax else {
                throw AgentError(.overloaded, "\(Self.countMax) signals wait for the run", hint: "send it later")
            }
            waiting.append(Letter(number: self.count.add(1, ordering: .relaxed).newValue, name: name, input: input))
        }
        self.arrived.fire()
    }

    func putBack(_ letters: [Letter]) {
        self.waiting.withLock { $0 = ($0 + letters).sorted { $0.number < $1.number } }
        self.arrived.fire()
    }

    /// Only the wait has the timeout, so that a timeout never loses a signal.
    func take(_ name: String, timeout: Duration?) async throws -> Letter {
        let deadline = timeout.map { ContinuousClock.now + .milliseconds($0.timerMilliseconds) }
        while true {
            try Task.checkCancellation()
            let version = self.arrived.version
            let letter = self.waiting.withLock { waiting in
                waiting.firstIndex { $0.name == name }.map { waiting.remove(at: $0) }
            }
            if let letter { return letter }
            guard let deadline else {
                try await self.arrived.wait(after: version)
                continue
            }
            let error = AgentError(.signalTimeout, "no signal '\(name)' arrived in time")
            try await withTimeout(deadline - .now, throwing: error) { try await self.arrived.wait(after: version) }
        }
    }
}
