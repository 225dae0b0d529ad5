internal import NIOCore
internal import Synchronization

/// One client connection: its slot under the listener's limit, and what happens to its task when it closes.
final class Connection: Sendable {
    private struct State {
        var task: Task<Void, Never>?
        var isUsed = false
        var hasSlot = false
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
    var hasSlot: Bool { self.state.withLock { $0.hasSlot } }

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
    func takeSlot() -> Bool {
        self.state.withLock { state in
            if !state.hasSlot { state.hasSlot = self.listener.takeSlot() }
            return state.hasSlot
        }
    }

    /// Runs `serve`, and cancels it when the connection is closed while `cancelsOnHangUp` is set.
    func run(_ serve: @escaping @Sendable () async -> Void) async {
        self.listener.add(self.channel)
        defer { self.listener.remove(self.channel, freeingSlot: self.hasSlot) }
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
    private let open = Mutex<[ObjectIdentifier: any Channel]>([:])
    private let freeSlots: Mutex<Int>

    init(slots: Int) { self.freeSlots = Mutex(slots) }

    var isFull: Bool { self.freeSlots.withLock { $0 == 0 } }

    func closeAll() {
        for channel in self.open.withLock({ Array($0.values) }) { channel.close(promise: nil) }
    }

    fileprivate func add(_ channel: any Channel) { self.open.withLock { $0[ObjectIdentifier(channel)] = channel } }

    fileprivate func remove(_ channel: any Channel, freeingSlot: Bool) {
        self.open.withLock { $0[ObjectIdentifier(channel)] = nil }
        if freeingSlot { self.freeSlots.withLock { $0 += 1 } }
    }

    fileprivate func takeSlot() -> Bool {
        self.freeSlots.withLock { free in
            guard free > 0 else { return false }
            free -= 1
            return true
        }
    }
}
