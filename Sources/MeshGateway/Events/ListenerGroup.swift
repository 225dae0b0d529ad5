internal import MeshCore
internal import MeshMailboxes
internal import NIOCore
internal import Synchronization

/// The listeners of one actor whose connections share an event loop.
///
/// An event takes one hop to that loop, however many they are. Events that come meanwhile share the hop, and a frame.
final class ListenerGroup: Sendable {
    enum Order: Sendable {
        case broadcast(EventPiece)
        case tell(EventListener, [EventPiece], resumeAfter: EventPosition?)
        case end(MeshError)
    }

    private struct State {
        var listeners: [ObjectIdentifier: EventListener] = [:]
        var orders: [Order] = []
    }

    let loop: any EventLoop
    private let actorNamespace: @Sendable () -> String?
    private let state = Mutex(State())

    init(on loop: any EventLoop, actorNamespace: @escaping @Sendable () -> String?) {
        self.loop = loop
        self.actorNamespace = actorNamespace
    }

    func add(_ listener: EventListener) { self.state.withLock { $0.listeners[ObjectIdentifier(listener)] = listener } }

    /// Returns whether it was the last one.
    func remove(_ listener: EventListener) -> Bool {
        self.state.withLock { state in
            state.listeners[ObjectIdentifier(listener)] = nil
            return state.listeners.isEmpty
        }
    }

    func post(_ order: Order) {
        let isFirst = self.state.withLock { state in
            state.orders.append(order)
            return state.orders.count == 1
        }
        if isFirst { self.loop.execute { self.run() } }
    }

    private func run() {
        let (orders, listeners) = self.state.withLock { (exchange(&$0.orders, with: []), $0.listeners.values) }
        // The path may have passed to another namespace since a listener was admitted.
        let namespace = self.actorNamespace()
        func admits(_ listener: EventListener) -> Bool {
            guard let own = listener.namespace, own != namespace else { return true }
            listener.end(with: MeshError(.notFound, "the namespace \(own) no longer has this actor"))
            return false
        }
        var pieces: [EventPiece] = []
        func flush() {
            guard !pieces.isEmpty else { return }
            for listener in listeners where admits(listener) { listener.broadcast(pieces) }
            pieces = []
        }
        for order in orders {
            switch order {
            case .broadcast(let piece):
                if pieces.isEmpty || !pieces[pieces.count - 1].absorb(piece) { pieces.append(piece) }
            case .tell(let listener, let own, let position):
                flush()
                if admits(listener) { listener.tell(own, resumeAfter: position) }
            case .end(let error):
                flush()
                for listener in listeners { listener.end(with: error) }
            }
        }
        flush()
    }
}
