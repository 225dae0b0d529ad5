internal import Glibc

// Threads for calls that may never return: a file system or a driver that hangs holds its caller in the kernel.

package func startThread(_ body: @escaping @Sendable () -> Void) {
    guard tryStartThread(body) else { preconditionFailure("no thread can be started") }
}

/// False if the limit on processes, which counts threads too, is reached.
func tryStartThread(_ body: @escaping @Sendable () -> Void) -> Bool {
    final class Box: Sendable {
        let body: @Sendable () -> Void
        init(_ body: @escaping @Sendable () -> Void) { self.body = body }
    }
    var thread: pthread_t = 0
    let box = unsafe Unmanaged.passRetained(Box(body)).toOpaque()
    let status = unsafe pthread_create(
        &thread, nil,
        { argument in
            guard let argument = unsafe argument else { return nil }
            unsafe Unmanaged<Box>.fromOpaque(argument).takeRetainedValue().body()
            return nil
        }, box)
    guard status == 0 else {
        unsafe Unmanaged<Box>.fromOpaque(box).release()
        return false
    }
    pthread_detach(thread)
    return true
}

/// What `work` returns, or nil once it takes too long; then its thread is given up, not ended.
func onThread<Value: Sendable>(within limit: Duration, _ work: @escaping @Sendable () -> Value) async -> Value? {
    let (answers, answer) = AsyncStream.makeStream(of: Value.self, bufferingPolicy: .bufferingOldest(1))
    let run: @Sendable () -> Void = {
        answer.yield(work())
        answer.finish()
    }
    return await withTaskGroup(of: Value?.self) { group in
        group.addTask {
            while !tryStartThread(run) {
                guard (try? await Task.sleep(for: .milliseconds(100))) != nil else { return nil }
            }
            for await value in answers { return value }
            return nil
        }
        group.addTask {
            try? await Task.sleep(for: limit)
            return nil
        }
        defer { group.cancelAll() }
        return await group.next() ?? nil
    }
}
