internal import Synchronization

/// Answers of several groups to one question.
final class Gathering<Value: Sendable>: Sendable {
    private let state: Mutex<(values: [Value], missing: Int)>
    private let done: @Sendable ([Value]) -> Void

    init(of count: Int, done: @escaping @Sendable ([Value]) -> Void) {
        self.state = Mutex(([], count))
        self.done = done
        if count == 0 { done([]) }
    }

    func add(_ values: [Value]) {
        let all = self.state.withLock { state -> [Value]? in
            state.values += values
            state.missing -= 1
            return state.missing == 0 ? state.values : nil
        }
        if let all { self.done(all) }
    }
}
