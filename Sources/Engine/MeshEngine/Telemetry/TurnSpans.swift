package import MeshAPI
package import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns

/// Makes a span of each turn of a user's actor. Each try of a message has its own.
package struct TurnSpans: TurnTracer {
    private let sink: any SpanSink

    package init(_ sink: any SpanSink) { self.sink = sink }

    /// A message without a context begins a trace with the message's id, so that all its tries share one.
    package func beginTurn(of message: MessageID, continuing trace: String) -> (trace: String, parent: String?) {
        let own = RunTrace(
            run: message.description, created: .random(in: 0 ... .max), continuing: trace, sampler: self.sink.sampler)
        return (own?.traceparent() ?? trace, own?.parent)
    }

    package func end(_ turn: EndedTurn) {
        let fields = turn.trace.split(separator: "-")
        guard fields.count == 4, fields[3] == "01" else { return }
        let span = Span(
            turn, trace: String(fields[1]), id: String(fields[2]), endingAt: wallClock(),
            withContent: self.sink.capturesContent)
        self.sink.add(span)
    }
}
