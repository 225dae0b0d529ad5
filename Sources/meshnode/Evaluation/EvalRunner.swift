internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshAgents
internal import MeshClient
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshSupport
internal import Synchronization

/// Set by the handler of SIGINT and SIGTERM.
private let isInterrupted = Atomic(false)

/// Has the node evaluate each case with each subject, a few at a time.
struct EvalRunner: Sendable {
    /// The node ends a case at its timeout. This allows for an election, and for the cancel of the agent's run.
    private static let grace = Duration.seconds(90)
    private static let mistakesMax = 20
    private static let lostTriesMax = 10
    /// For one request of a key that is at its limit of requests per minute.
    private static let limitWaitMax = Duration.seconds(120)

    let client: RunClient
    let subjects: [EvalSubject]
    let cases: [CaseFile.Case]
    var options: [String: JSONValue]
    let timeout: Duration

    /// Throws what the node would refuse, before any case runs.
    func check(file: String) async throws {
        var mistakes: [(line: Int, text: String)] = []
        for test in self.cases where mistakes.count < Self.mistakesMax {
            for subject in self.subjects {
                do {
                    _ = try await Self.patiently { try await self.post(test, to: subject, key: nil) }
                } catch let failure as CommandFailure
                    where failure.code == .invalidArgument || failure.code == .tooLarge
                {
                    if await self.refusesJudge(for: test, with: subject) {
                        throw CommandFailure("--judge: \(failure.message)", hint: failure.hint, status: .usage)
                    }
                    let text = failure.message + (failure.hint.isEmpty ? "" : "; \(failure.hint)")
                    if mistakes.last?.text != text { mistakes.append((test.line, text)) }
                }
            }
        }
        guard !mistakes.isEmpty else { return }
        let lines = mistakes.map { "\(file): line \($0.line): \($0.text)" }
        throw CommandFailure(lines.joined(separator: "\n  "), status: .usage)
    }

    /// Whether the node accepts a case that needs no judge only without `--judge`.
    private func refusesJudge(for test: CaseFile.Case, with subject: EvalSubject) async -> Bool {
        var other = self
        var plain = test
        guard other.options.removeValue(forKey: "judge") != nil else { return false }
        plain.json = .object((test.json.object ?? [:]).merging(["expect": ["equals": true]]) { $1 })
        func accepts(_ runner: Self) async -> Bool {
            (try? await Self.patiently { [plain] in try await runner.post(plain, to: subject, key: nil) }) != nil
        }
        return await accepts(other) ? await !accepts(self) : false
    }

    /// The results by case and subject, of which some are nil if the evaluation had to stop, and the reason for that.
    func run(parallel: Int) async -> (results: [[EvalResult?]], stop: CommandFailure?) {
        for number in [SIGINT, SIGTERM] {
            Glibc.signal(number) { number in
                isInterrupted.store(true, ordering: .relaxed)
                Glibc.signal(number, SIG_DFL)
            }
        }
        var results = self.cases.map { _ in [EvalResult?](repeating: nil, count: self.subjects.count) }
        var waiting = self.cases.indices.flatMap { row in self.subjects.indices.map { (row, $0) } }[...]
        var progress = ProgressBar(total: waiting.count)
        var stop = CommandFailure?.none
        defer { ProgressBar.show("") }
        await withTaskGroup(of: (row: Int, column: Int, outcome: Result<EvalResult?, CommandFailure>).self) { group in
            var open = 0
            while true {
                while open < parallel, !isInterrupted.load(ordering: .relaxed), let (row, column) = waiting.popFirst() {
                    open += 1
                    group.addTask {
                        let outcome = await self.outcome(of: self.cases[row], with: self.subjects[column])
                        return (row, column, outcome)
                    }
                }
                ProgressBar.show(progress.text)
                guard let (row, column, outcome) = await group.next() else { return }
                open -= 1
                switch outcome {
                case .success(let result):
                    results[row][column] = result
                    if let result { progress.count(isFailure: !result.passed && column == 0) }
                case .failure(let failure):
                    // The other runs are canceled as for Ctrl-C.
                    stop = stop ?? failure
                    isInterrupted.store(true, ordering: .relaxed)
                }
            }
        }
        let wasInterrupted = isInterrupted.load(ordering: .relaxed)
        return (results, stop ?? (wasInterrupted ? CommandFailure("interrupted; the open runs were canceled") : nil))
    }

    private func outcome(of test: CaseFile.Case, with subject: EvalSubject) async -> Result<EvalResult?, CommandFailure>
    {
        let since = ContinuousClock.now
        do {
            guard let id = try await self.start(test, with: subject) else { return .success(nil) }
            let run = try await self.end(of: id)
            if run.status == .canceled, isInterrupted.load(ordering: .relaxed) { return .success(nil) }
            return .success(EvalResult(run, seconds: (.now - since) / .seconds(1)))
        } catch { return .failure(error as? CommandFailure ?? CommandFailure(plainText(of: error))) }
    }

    /// Nil if the command was interrupted meanwhile.
    private func start(_ test: CaseFile.Case, with subject: EvalSubject) async throws -> String? {
        let key = self.client.newKey(for: subject.agent)
        let body = try await Self.patiently { try await self.post(test, to: subject, key: key) }
        return try body.map { try JSON.decode(RunView.self, from: $0).id }
    }

    /// Repeats a request while the node asks for that, or is away. Nil if the command was interrupted meanwhile.
    static func patiently<Value>(_ request: () async throws -> Value) async throws -> Value? {
        let deadline = ContinuousClock.now + Self.limitWaitMax
        var lost = 0
        repeat {
            do { return try await request() } catch let failure as CommandFailure {
                if let pause = failure.retryAfter {
                    guard .now + pause <= deadline else { throw failure }
                } else {
                    lost += 1
                    guard failure.isLost || failure.code == .unavailable, lost < Self.lostTriesMax else {
                        throw failure
                    }
                }
                try await Self.sleep(until: .now + (failure.retryAfter ?? .seconds(1)))
            }
        } while !isInterrupted.load(ordering: .relaxed)
        return nil
    }

    private func end(of id: String) async throws -> RunView {
        let canceler = Task {
            try await Self.sleep(until: .now + self.timeout + Self.grace)
            _ = try await self.client.cancel(id)
        }
        defer { canceler.cancel() }
        let overdue = CommandFailure(
            "run \(id) has not ended in time", hint: "see 'meshnode runs show \(id)'", status: .timedOut)
        return try await withTimeout(self.timeout + Self.grace * 2, throwing: overdue) {
            let ended = try await Self.patiently { try await self.client.follow(id) { _, _, _ in } }
            guard let ended else { return try await self.client.cancel(id).value }
            return ended
        }
    }

    /// Returns early if the command is interrupted.
    private static func sleep(until deadline: ContinuousClock.Instant) async throws {
        while .now < deadline, !isInterrupted.load(ordering: .relaxed) { try await Task.sleep(for: .milliseconds(50)) }
    }

    /// Without a key, the node only checks the case.
    private func post(_ test: CaseFile.Case, to subject: EvalSubject, key: String?) async throws -> [UInt8] {
        var body = self.options.merging(subject.fields) { $1 }
        (body["case"], body["dry_run"]) = (test.json, .bool(key == nil))
        let headers = [("Content-Type", "application/json")] + (key.map { [("Idempotency-Key", $0)] } ?? [])
        return try await self.client.ask {
            try await $0.request(
                "POST", "/v1/agents/\(percentEncoded(subject.agent))/evaluate", headers: headers,
                body: JSON.encode(body), timeout: .seconds(45)
            ).body
        }
    }
}

/// One line on standard error, if that is a terminal.
struct ProgressBar {
    private static let width = 24
    static let isShown = isatty(STDERR_FILENO) == 1 && ProcessInfo.processInfo.environment["TERM"] != "dumb"

    let total: Int
    var done = 0
    var failed = 0

    mutating func count(isFailure: Bool) {
        self.done += 1
        self.failed += isFailure ? 1 : 0
    }

    var text: String {
        let filled = Self.width * self.done / self.total
        let bar = String(repeating: "#", count: filled) + String(repeating: "-", count: Self.width - filled)
        return "[\(bar)] \(self.done)/\(self.total)" + (self.failed > 0 ? ", \(self.failed) failed" : "")
    }

    static func show(_ text: String) {
        guard Self.isShown else { return }
        let bytes = Array("\r\u{1B}[K\(text)".utf8)
        _ = unsafe bytes.withUnsafeBytes { unsafe write(STDERR_FILENO, $0.baseAddress, $0.count) }
    }
}
