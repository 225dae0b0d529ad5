internal import MeshCore

/// The open requests of a client's connection, and the places that they take.
struct OpenRequests {
    /// Who works on a request.
    enum Holder {
        /// The mesh has the message. Only a call has a number, since a send goes on without its client.
        case mesh(ActorPath, number: UInt64?)
        case task(FrameExchange)
    }

    private struct Entry {
        var places: Int
        var waits: Bool
        var holder: Holder
    }

    static let window = 2_048
    static let waitingMax = 16_384

    /// The node is stopping, and takes no more requests.
    var isStopping = false
    private var entries: [UInt64: Entry] = [:]
    private var windowUsed = 0
    private var waitingUsed = 0

    var isEmpty: Bool { self.entries.isEmpty }
    var ids: [UInt64] { Array(self.entries.keys) }

    /// Nil for a request that has ended. Setting it changes only a request that is open.
    subscript(id: UInt64) -> Holder? {
        get { self.entries[id]?.holder }
        set { if let newValue { self.entries[id]?.holder = newValue } }
    }

    /// Returns the refusal, or nil if the request has its places.
    mutating func open(_ id: UInt64, _ request: FrameRequest, heldBy holder: Holder) -> MeshError? {
        guard !self.isStopping else {
            return MeshError(
                .unavailable, "this node is shutting down", hint: "use another node", retryAfter: .seconds(1))
        }
        let (used, limit) = request.waits ? (self.waitingUsed, Self.waitingMax) : (self.windowUsed, Self.window)
        guard used + request.places <= limit else {
            return MeshError(
                .overloaded,
                "this connection is at its limit of \(limit) \(request.waits ? "results and streams" : "open requests")",
                hint: "wait until some have ended", retryAfter: .seconds(1))
        }
        self.entries[id] = Entry(places: request.places, waits: request.waits, holder: holder)
        if request.waits { self.waitingUsed += request.places } else { self.windowUsed += request.places }
        return nil
    }

    /// Frees the request's places. Nil if it has ended before.
    mutating func close(_ id: UInt64) -> Holder? {
        guard let entry = self.entries.removeValue(forKey: id) else { return nil }
        if entry.waits { self.waitingUsed -= entry.places } else { self.windowUsed -= entry.places }
        return entry.holder
    }
}
