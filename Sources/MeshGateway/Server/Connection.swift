internal import NIOCore
internal import Synchronization

/// One client connection: its slot under the listener's limit, and what happens to its task when it closes.
final class Connection: Sendable {
    private struct State {
        var task: Task<Void, Never>?
        var isUsed = false
        var slot: Connections.Slot?
        var isClosed = false
        var cancelsOnHangUp = false
        var takeover: (@Sendable () async -> Void)?
        var isValid: (@Sendable () -> Bool)?
    }

    let channel: any Channel
    /// What serves its requests, also those in the frames of a WebSocket.
    let service: RequestService
    /// Limits the wait for a request's body.
    let bodyAlarm: Alarm
    private let validityAlarm: Alarm
    private let listener: Connections
    private let state = Mutex(State())

    init(_ channel: any Channel, of listener: Connections, service: RequestService) {
        self.service = service
        self.channel = channel
        self.bodyAlarm = Alarm(on: channel)
        self.validityAlarm = Alarm(on: channel)
        self.listener = listener
        channel.closeFuture.whenComplete { _ in self.update { $0.isClosed = true } }
    }

    var isClosed: Bool { self.state.withLock { $0.isClosed } }
    /// A reserved slot serves one request, so that no other client can keep it.
    var mayBeReused: Bool { self.state.withLock { $0.slot == .common } }
    var hasSlot: Bool { self.state.withLock { $0.slot != nil } }

    /// Whether the work in progress is cancelled if the connection is closed, now or later.
    var cancelsOnHangUp: Bool {
        get { self.state.withLock { $0.cancelsOnHangUp } }
        set { self.update { $0.cancelsOnHangUp = newValue } }
    }

    /// Set by a route that switches to another protocol. It serves the connection from then on.
    var takeover: (@Sendable () async -> Void)? {
        get { self.state.withLock { $0.takeover } }
        set { self.state.withLock { $0.takeover = newValue } }
    }

    /// Closes the connection within a second after `isValid` becomes false. Nil ends the watch.
    func close(unless isValid: (@Sendable () -> Bool)?) {
        self.state.withLock { $0.isValid = isValid }
        if isValid != nil { self.watchValidity() }
    }

    private func watchValidity() {
        self.validityAlarm.set(after: .seconds(1)) { [weak self] channel in
            guard let self, let isValid = self.state.withLock({ $0.isValid }) else { return }
            if isValid() { self.watchValidity() } else { channel.close(promise: nil) }
        }
    }

    /// Returns whether the request is the connection's first.
    func beginRequest() -> Bool { !self.state.withLock { exchange(&$0.isUsed, with: true) } }

    /// Takes a slot unless the connection has one. Returns false if the listener is at its limit.
    func takeSlot(isWorker: Bool = false) -> Bool {
        self.state.withLock { state in
            state.slot = state.slot ?? self.listener.takeSlot(isWorker: isWorker)
            return state.slot != nil
        }
    }

    /// Runs `serve`, and cancels it when the connection is closed while `cancelsOnHangUp` is set.
    func run(_ serve: @escaping @Sendable () async -> Void) async {
        self.listener.add(self.channel)
        defer { self.listener.remove(self.channel, freeing: self.state.withLock { $0.slot }) }
        let task = Task { await serve() }
        self.update { $0.task = task }
        await withTaskCancellationHandler {
            await task.value
        } onCancel: {
            task.cancel()
        }
    }

    private func update(_ change: (inout State) -> Void) {
        let abandoned = self.state.withLock { state in
            change(&state)
            return state.isClosed && state.cancelsOnHangUp ? state.task : nil
        }
        abandoned?.cancel()
    }
}

/// The open connections of one listener, of which a limited number hold a slot.
final class Connections: Sendable {
    enum Slot: Sendable {
        case common
        /// Only a worker gets one, since the calls that hold all others may be waiting for it.
        case reserved
    }

    private let open = Mutex<[ObjectIdentifier: any Channel]>([:])
    private let freeSlots: Mutex<[Slot: Int]>

    init(slots: Int, reserved: Int) { self.freeSlots = Mutex([.common: slots, .reserved: reserved]) }

    var isFull: Bool { self.freeSlots.withLock { $0[.common] == 0 } }

    func closeAll() {
        for channel in self.open.withLock({ Array($0.values) }) { channel.close(promise: nil) }
    }

    fileprivate func add(_ channel: any Channel) { self.open.withLock { $0[ObjectIdentifier(channel)] = channel } }

    fileprivate func remove(_ channel: any Channel, freeing slot: Slot?) {
        self.open.withLock { $0[ObjectIdentifier(channel)] = nil }
        if let slot { self.freeSlots.withLock { $0[slot, default: 0] += 1 } }
    }

    fileprivate func takeSlot(isWorker: Bool) -> Slot? {
        self.freeSlots.withLock { free in
            let slot: Slot = isWorker && free[.common] == 0 ? .reserved : .common
            guard free[slot, default: 0] > 0 else { return nil }
            free[slot, default: 0] -= 1
            return slot
        }
    }
}
