public import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import Metrics
internal import Synchronization

/// Turns the turns that this node hosts into metrics and spans.
final class TurnObserver: Sendable {
    /// The type of an activation's actor.
    struct Subject: Sendable {
        var name: String
        var hasMethods: Bool
    }

    private struct Labels: Hashable {
        var actor: String
        var method: String
    }

    private final class Series: Sendable {
        let seconds: Timer
        let counts: [EndedTurn.Outcome: Counter]

        init(_ labels: Labels) {
            let dimensions = [("actor", labels.actor), ("method", labels.method)]
            self.seconds = Timer(label: "meshnode_turn_seconds", dimensions: dimensions)
            self.counts = Dictionary(
                uniqueKeysWithValues: EndedTurn.Outcome.allCases.map {
                    ($0, Counter(label: "meshnode_turns_total", dimensions: dimensions + [("outcome", $0.rawValue)]))
                })
        }
    }

    private final class Tracing: Sendable {
        let tracer: any TurnTracer

        init(_ tracer: any TurnTracer) { self.tracer = tracer }
    }

    /// Users choose the names of actors and methods, so only so many pairs become labels.
    private static let seriesMax = 200

    private let series = Mutex<[Labels: Series]>([:])
    private let overflow = Series(Labels(actor: "(other)", method: "(other)"))
    private let tracing = SetOnce<Tracing>()

    func trace(with tracer: any TurnTracer) { self.tracing.set(Tracing(tracer)) }

    /// The order with the turn's own trace context, which its handler sees and its messages inherit.
    func begin(_ order: TurnOrder) -> TurnOrder {
        guard let tracer = self.tracing.value?.tracer, !order.path.isReserved else { return order }
        var order = order
        let context = tracer.beginTurn(of: order.envelope.message.id, continuing: order.envelope.trace)
        order.envelope.trace = context.trace
        order.parentSpan = context.parent
        return order
    }

    func end(_ order: TurnOrder, of subject: Subject, as end: Residences.TurnEnd, after time: Duration) {
        var outcome = EndedTurn.Outcome.completed
        var failure: (code: String, message: String)?
        switch end {
        case .report(.finished): break
        // No handler has run these to an end, and their messages get another turn.
        case .gone, .report(.failed(.postponed, _)), .report(.notBegun), .report(.wantsCommit), .report(.brokenOff):
            return
        case .report(.failed(let type, let error)):
            outcome = type == .refusal ? .refused : .failed
            failure = (error.cause?.code ?? type.description, error.message)
        }
        // A caller must not use up the labels with names that the actor does not have.
        let method = subject.hasMethods && failure?.code != "unknown_method" ? order.envelope.methodName : ""
        let series = self.series(Labels(actor: subject.name, method: method))
        series.seconds.recordNanoseconds(time.nanoseconds)
        series.counts[outcome]?.increment()
        guard let tracer = self.tracing.value?.tracer, !order.path.isReserved else { return }
        let id = subject.hasMethods ? MethodSet().visibleID(of: order.envelope) : order.envelope.message.id
        tracer.end(
            EndedTurn(
                path: order.path, actor: subject.name, method: method, message: id, trace: order.envelope.trace,
                parent: order.parentSpan, duration: time, outcome: outcome, error: failure))
    }

    private func series(_ labels: Labels) -> Series {
        self.series.withLock { all in
            if let known = all[labels] { return known }
            guard all.count < Self.seriesMax else { return self.overflow }
            let series = Series(labels)
            all[labels] = series
            return series
        }
    }
}

extension Runtime {
    /// Gives the turns that this node hosts their spans. It may be called once.
    public func traceTurns(with tracer: any TurnTracer) { self.partitions.hosted.observer.trace(with: tracer) }
}
