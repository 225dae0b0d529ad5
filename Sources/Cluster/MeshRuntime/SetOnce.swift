internal import Synchronization

/// An object that is set once and kept to the end, and read without a lock.
///
/// `AtomicLazyReference` does the same, but looks up the metadata of its type with each read.
@safe struct SetOnce<Value: AnyObject & Sendable>: ~Copyable, Sendable {
    private let reference = unsafe Atomic<Unmanaged<Value>?>(nil)

    deinit { unsafe self.reference.load(ordering: .acquiring)?.release() }

    /// Nil until it is set. It is not released before `deinit`, so nobody can read it too late.
    var value: Value? { unsafe self.reference.load(ordering: .acquiring)?.takeUnretainedValue() }

    func set(_ value: Value) {
        let old = unsafe self.reference.exchange(Unmanaged.passRetained(value), ordering: .acquiringAndReleasing)
        precondition(unsafe old == nil, "set a second time")
    }
}
