public import HeapModule

/// What is due when; equal instants in the order they were added.
///
/// Nothing is ever cancelled: who moves a deadline adds another, and whoever takes one out checks whether it still
/// matters. Where most end long before they are due, `keep` drops them now and then.
/// Inlinable, so that other targets get it compiled for the element at hand: shards ask it in every turn.
public struct DeadlineQueue<Element: Sendable>: Sendable {
    public struct Entry: Comparable, Sendable {
        @usableFromInline var due: Instant
        @usableFromInline var order: UInt64
        @usableFromInline var element: Element

        @inlinable init(due: Instant, order: UInt64, element: Element) {
            self.due = due
            self.order = order
            self.element = element
        }

        @inlinable public static func == (left: Entry, right: Entry) -> Bool { left.order == right.order }
        @inlinable public static func < (left: Entry, right: Entry) -> Bool {
            left.due != right.due ? left.due < right.due : left.order < right.order
        }
    }

    @usableFromInline var heap = Heap<Entry>()
    @usableFromInline var order: UInt64 = 0

    @inlinable public init() {}

    @inlinable public var count: Int { self.heap.count }
    @inlinable public var nextDue: Instant? { self.heap.min?.due }

    @inlinable public mutating func add(_ element: Element, due: Instant) {
        self.heap.insert(Entry(due: due, order: self.order, element: element))
        self.order += 1
    }

    @inlinable public mutating func popDue(at now: Instant) -> Element? {
        guard let first = self.heap.min, first.due <= now else { return nil }
        return self.heap.popMin()?.element
    }

    /// What is due next.
    @inlinable public var first: Element? { self.heap.min?.element }

    @inlinable public mutating func removeFirst() { _ = self.heap.popMin() }

    /// Only what still matters, at its own time and in its order.
    @inlinable public mutating func keep(where matters: (Element) -> Bool) {
        self.heap = Heap(self.heap.unordered.filter { matters($0.element) })
    }
}
