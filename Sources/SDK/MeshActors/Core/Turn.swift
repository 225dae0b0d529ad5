internal import Synchronization

/// A message or hook in progress. Turns that wait for each other form a chain, which reveals deadlocks.
@usableFromInline final class Turn: Sendable {
    @TaskLocal static var current: Turn?

    let cell: Cell
    let sender: Cell?
    let events: EventBuffer?
    /// How many callers' frames may be below this turn on its thread's stack.
    let depth: Int
    private let reply: Promise?
    /// A task that the turn has started inherits `current`, and can outlive the turn.
    private let isActive = Atomic(true)

    init(_ cell: Cell, depth: Int, sender: Cell? = nil, reply: Promise? = nil, events: EventBuffer? = nil) {
        self.cell = cell
        self.depth = depth
        self.sender = sender
        self.reply = reply
        self.events = events
    }

    func end() { self.isActive.store(false, ordering: .releasing) }

    /// Whether this turn, or one that waits for it, belongs to a cell that matches.
    func blocks(where matches: (Cell) -> Bool) -> Bool {
        var next: Turn? = self
        while let turn = next, turn.isActive.load(ordering: .acquiring) {
            if matches(turn.cell) { return true }
            next = turn.reply?.waiter
        }
        return false
    }
}
