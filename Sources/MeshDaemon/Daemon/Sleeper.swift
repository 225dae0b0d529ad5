internal import Glibc
// In a release build, the compiler attributes the members of `timespec` to this module.
internal import SwiftOverlayShims

/// Lets one thread sleep until another wakes it. A wake-up that comes early ends the next sleep.
///
/// Unchecked and unsafe because the C library's lock and condition need fixed addresses. The lock guards `isWoken`.
@safe final class Sleeper: @unchecked Sendable {
    private let lock = UnsafeMutablePointer<pthread_mutex_t>.allocate(capacity: 1)
    private let condition = UnsafeMutablePointer<pthread_cond_t>.allocate(capacity: 1)
    private var isWoken = false

    init() {
        var attributes = pthread_condattr_t()
        unsafe pthread_condattr_init(&attributes)
        unsafe pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
        unsafe pthread_cond_init(self.condition, &attributes)
        unsafe pthread_mutex_init(self.lock, nil)
    }

    deinit {
        unsafe self.lock.deallocate()
        unsafe self.condition.deallocate()
    }

    func wake() {
        unsafe pthread_mutex_lock(self.lock)
        self.isWoken = true
        unsafe pthread_mutex_unlock(self.lock)
        unsafe pthread_cond_signal(self.condition)
    }

    func sleep() { self.wait { unsafe pthread_cond_wait(self.condition, self.lock) } }

    /// Also returns after that time.
    func sleep(nanoseconds: Int64) {
        var end = timespec()
        unsafe clock_gettime(CLOCK_MONOTONIC, &end)
        let (seconds, rest) = (end.tv_nsec + Int(nanoseconds)).quotientAndRemainder(dividingBy: 1_000_000_000)
        end = timespec(tv_sec: end.tv_sec + seconds, tv_nsec: rest)
        self.wait { unsafe pthread_cond_timedwait(self.condition, self.lock, &end) }
    }

    private func wait(_ once: () -> Int32) {
        unsafe pthread_mutex_lock(self.lock)
        while !self.isWoken, once() == 0 {}
        self.isWoken = false
        unsafe pthread_mutex_unlock(self.lock)
    }
}
