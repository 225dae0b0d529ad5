internal import MeshRuns
internal import Synchronization

/// The idempotency keys for the requests that one execution of a step or a turn sends without one.
///
/// After a crash, and in a step's later tries, the requests get the same keys, and so have their effects once. The keys
/// are a format (docs/reference/worker-protocol.md, "Derived keys").
final class DerivedKeys: Sendable {
    /// Gives the texts that name the step or the turn, or nil if it derives no keys.
    typealias Origin = @Sendable () -> [String]?

    struct Key {
        let text: String
        fileprivate let request: String
        fileprivate let number: Int
    }

    private struct Numbers {
        var count = 0
        var returned: [Int] = []
    }

    @TaskLocal static var current: DerivedKeys?
    private static let requestsMax = 100_000
    private static let failedMax = 1_000
    private static let failedKeyLength = 12

    /// Most steps and turns send nothing, so it is called on demand.
    private let origin: Origin
    private let requests = Mutex<[String: Numbers]>([:])
    /// A task can outlive the step or the turn that has started it.
    private let hasEnded = Atomic(false)

    /// The starts of the keys whose requests have failed in earlier tries, and in this one.
    private let passed: Set<String>
    private let failed = Mutex<[String]>([])
    /// The keys that have started runs, by the ids of those runs.
    private let runs = Mutex<[String: Key]>([:])
    /// For each request, the key under which its run has failed in this try.
    private let failedRuns = Mutex<[String: Key]>([:])

    init(passing failed: [String] = [], origin: @escaping Origin) {
        self.origin = origin
        self.passed = Set(failed)
    }

    /// For the step's `end` frame. Nil if it has neither derived a key nor met a run's failure.
    var failedRequests: [String]? {
        let failed = self.failed.withLock { $0 }
        return failed.isEmpty && self.requests.withLock { $0.isEmpty } ? nil : failed
    }

    var hasEarlierFailures: Bool { !self.passed.isEmpty }

    /// Whether an earlier try has met the failure of this run.
    func hasFailedEarlier(run: String) -> Bool { self.passed.contains(Self.mark(ofRun: run)) }

    /// Executes a step's body or a turn.
    static func deriving<Value>(from origin: @autoclosure @escaping Origin, _ body: () async throws -> Value)
        async rethrows -> Value
    {
        try await DerivedKeys(origin: origin).deriving(body)
    }

    func deriving<Value>(_ body: () async throws -> Value) async rethrows -> Value {
        defer { self.hasEnded.store(true, ordering: .relaxed) }
        return try await Self.$current.withValue(self) { try await body() }
    }

    /// The request was refused or has failed, so the step's next try sends it again under another key.
    func noteFailure(of key: Key) { self.list(String(key.text.prefix(Self.failedKeyLength))) }

    func noteStart(of run: String, with key: Key) {
        self.runs.withLock { if $0.count < Self.requestsMax { $0[run] = key } }
    }

    func noteRetry(of run: String, as retry: String) {
        self.runs.withLock { $0[retry] = $0.removeValue(forKey: run) }
    }

    /// The step's next try sends the same key, and retries `last`, which is the run or one that continues it.
    func noteFailure(ofRun run: String, in last: String) {
        self.list(Self.mark(ofRun: last))
        // The step that waits for a run need not be the one that has started it.
        guard let key = self.runs.withLock({ $0.removeValue(forKey: run) }) else { return }
        self.failedRuns.withLock { $0[key.request] = key }
    }

    /// The step's next try starts it anew.
    func noteCancel(ofRun run: String) {
        if let key = self.runs.withLock({ $0.removeValue(forKey: run) }) { self.noteFailure(of: key) }
    }

    private func list(_ entry: String) {
        self.failed.withLock { if $0.count < Self.failedMax, !$0.contains(entry) { $0.append(entry) } }
    }

    private static func mark(ofRun run: String) -> String {
        String(Self.digest([Array("run".utf8), Array(run.utf8)]).prefix(Self.failedKeyLength))
    }

    /// The key with the lowest free number among those of this request.
    func take(path: String, delay: String = "", body: [UInt8]) -> Key? {
        guard !self.hasEnded.load(ordering: .relaxed), let origin = self.origin() else { return nil }
        let request = Self.digest([Array(path.utf8), Array(delay.utf8), body])
        // The function asks again, so the new run replaces the failed one.
        if let failed = self.failedRuns.withLock({ $0.removeValue(forKey: request) }) { self.noteFailure(of: failed) }
        while let key = self.next(for: request, from: origin) {
            if !self.passed.contains(String(key.text.prefix(Self.failedKeyLength))) { return key }
        }
        return nil
    }

    private func next(for request: String, from origin: [String]) -> Key? {
        let number: Int? = self.requests.withLock { requests in
            guard requests[request] != nil || requests.count < Self.requestsMax else { return nil }
            if let returned = requests[request]?.returned.popLast() { return returned }
            defer { requests[request, default: Numbers()].count += 1 }
            return requests[request]?.count ?? 0
        }
        guard let number else { return nil }
        let text = Self.digest((origin + [request, "\(number)"]).map { Array($0.utf8) })
        return Key(text: text, request: request, number: number)
    }

    /// The node has refused the request. If the code asked again under a new key, a replay could be accepted under this
    /// one, and repeat the effect.
    func giveBack(_ key: Key) {
        self.requests.withLock { requests in
            requests[key.request]?.returned.append(key.number)
            requests[key.request]?.returned.sort(by: >)
        }
    }

    private static func digest(_ parts: [[UInt8]]) -> String {
        SHA256.digest(of: parts)
    }
}
