internal import MeshAPI
internal import MeshRuns
internal import Synchronization

// Replays on changed code, and the replay that undoes a canceled run.
extension WorkerRun: ReplayingHost {
    var replaying: (any ReplayingHost)? { self }
    var mayAddSteps: Bool {
        // With an exact order, every execution adds the same steps.
        self.sequencer?.isExact == true
            || self.start.changed != true && self.start.undo == nil && self.setup.checks == nil
    }

    func keepsOrder(until key: String) -> Bool {
        self.sequencer.map { $0.isExact && !$0.optional.contains(key) } ?? false
    }

    func skip(_ scope: String) {
        self.sequencer?.skip(scope)
        // The node would end the whole worker for a longer key, and no step can have one.
        if scope.utf8.count <= WorkerFrame.keyBytesMax { try? self.send(.skip(key: scope)) }
    }

    func stall(at key: String, because reason: String) async throws {
        self.state.withLock { $0.grant.isRevoked = true }
        try self.send(.stall(key: key, reason: reason.clipped(to: 1_024)))
        // The node lets the other steps in progress end. Its `stop`, or the end of the connection, cancels this task.
        while true { try await Task.sleep(for: .seconds(60)) }
    }

    func decode<Value: Decodable>(_ value: ExactJSON, of key: String, code: AgentError.Code, as what: String)
        async throws -> Value
    {
        let wasReplayed = self.state.withLock { $0.replayed.remove(key) != nil }
        do { return try convert(value, code: code, as: what) } catch {
            if wasReplayed { try await self.stall(at: key, because: error.message) }
            throw error
        }
    }

    func patched(_ name: String) async throws -> Bool {
        try await self.lookUp { try await self.answer(toPatch: name) }
    }

    private func answer(toPatch name: String) async throws -> Bool {
        self.state.withLock { state in
            guard state.patches[name] == nil else { return }
            // All branches share the answer, so the request must outlast the branch that makes it.
            let task = Task {
                let answer: Result<Bool, any Error>
                do { answer = .success(try await self.result(of: .patch, key: "patch:\(name)") == true) } catch {
                    answer = .failure(error)
                }
                self.state.withLock { $0.patches[name]?.answer = answer }
                self.progressed.fire()
            }
            state.patches[name] = (task, nil)
        }
        return try await self.wait { $0.patches[name]?.answer }.get()
    }

    // MARK: Undo

    func addUndo(of key: String, _ undo: @escaping Undo) {
        guard self.state.withLock({ $0.unpassed.contains(key) }) else { return }
        self.state.withLock { state in
            state.undos[key] = undo
            state.unpassed.remove(key)
        }
        self.progressed.fire()
    }

    func collectUndos(below scope: String, from branch: @escaping @Sendable () async -> Void) async {
        let isDone: @Sendable (State) -> Bool = { !$0.unpassed.contains { $0.hasPrefix(scope) } }
        guard !self.state.withLock({ isDone($0) }) else { return }
        await withTaskGroup(of: Void.self) { group in
            group.addTask { await branch() }
            group.addTask { _ = try? await self.wait { isDone($0) ? true : nil } }
            await group.next()
            group.cancelAll()
        }
    }

    /// Replays the function as far as it takes to learn the closures that undo these steps, and executes them.
    func undo(_ keys: [String], replaying function: @escaping @Sendable () async -> Void) async throws {
        self.state.withLock { $0.unpassed = Set(keys) }
        await self.collectUndos(below: "", from: function)
        try Task.checkCancellation()
        let undos = self.state.withLock { $0.undos }
        if let key = keys.first(where: { undos[$0] == nil }) {
            try await self.stall(at: key, because: "step \(key) must be undone, but the code has no undo for it")
        }
        try await self.execute(keys.compactMap { key in undos[key].map { (key, $0) } })
    }

    func wait<Value: Sendable>(for value: (State) -> Value?) async throws -> Value {
        while true {
            let version = self.progressed.version
            if let value = self.state.withLock({ value($0) }) { return value }
            try await self.progressed.wait(after: version)
        }
    }
}
