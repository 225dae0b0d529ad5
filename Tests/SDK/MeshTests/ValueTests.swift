import Foundation
import MeshAPI
import MeshRuns
import Synchronization
import Testing

@testable import Mesh

/// Its `==` sees no loss.
private struct Forgetful: Codable, Hashable {
    private enum CodingKeys: CodingKey { case id }

    var id = 1
    var memo = ""

    static func == (left: Self, right: Self) -> Bool { left.id == right.id }
    func hash(into hasher: inout Hasher) { hasher.combine(self.id) }
}

/// A time that is encoded in whole seconds.
private struct Stamp: Codable {
    var date: Date

    init(_ seconds: Double) { self.date = Date(timeIntervalSince1970: seconds) }
    init(from decoder: any Decoder) throws { self.init(try Double(from: decoder)) }
    func encode(to encoder: any Encoder) throws { try self.date.timeIntervalSince1970.rounded().encode(to: encoder) }
}

/// Its decoder tidies texts, and also cuts a long name.
private struct Contact: Codable {
    private enum CodingKeys: CodingKey { case name, mail, tags }

    var name = ""
    var mail: String?
    var tags: [String] = []
}

extension Contact {
    init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        let name = try fields.decode(String.self, forKey: .name)
        self.name = String(name.trimmingCharacters(in: .whitespaces).prefix(5))
        self.mail = try fields.decodeIfPresent(String.self, forKey: .mail)?.lowercased()
        self.tags = try fields.decode([String].self, forKey: .tags).map { $0.uppercased() }
    }
}

private class Payment: Codable, @unchecked Sendable { var amount = 1 }
private final class Withdrawal: Payment, @unchecked Sendable {}

/// Has a cycle and two locks, none of which are encoded.
private final class Ring: Codable, @unchecked Sendable {
    private enum CodingKeys: CodingKey { case name }

    var name = "ring"
    weak var next: Ring?
    let lock = NSLock()
    let mutex = Mutex(0)

    init() { self.next = self }

    init(from decoder: any Decoder) throws {
        self.name = try decoder.container(keyedBy: CodingKeys.self).decode(String.self, forKey: .name)
        self.next = self
    }
}

/// Reads every case as a deposit.
private enum Movement: Codable {
    case deposit, withdrawal
    case fee(Int)

    init(from decoder: any Decoder) { self = .deposit }
}

private struct Box<Content: Codable & Sendable>: Codable { var content: Content }

private enum Shape: Codable {
    case dot
    case circle(radius: Float)
    indirect case pair(Shape, Shape?)
}

private struct Everyday: Codable {
    var id = UUID()
    var date: Date
    var price: Decimal
    var big: UInt64
    var huge: Int128
    var ratio: Double
    var data: Data
    var file = URL(fileURLWithPath: "notes.txt")
    var zone = TimeZone(identifier: "Europe/Berlin")
    var wait: Duration
    var range: ClosedRange<Int>
    var tags: Set<String>
    var byID: [UUID: Shape]
    var json: Mesh.JSONValue
    var error = AgentError("code", "message").thrown(by: "step")

    init(seed: UInt64) {
        var random = SeededRandom(state: seed)
        func double() -> Double { .random(in: -1e9...1e9, using: &random) }
        self.date = Date(timeIntervalSince1970: double())
        self.price = Decimal(string: "\(random.next()).\(random.next() % 1_000_000_000)") ?? 0
        (self.big, self.huge) = (random.next(), -Int128(random.next()) << 40)
        self.ratio = double() * pow(10, Double(Int.random(in: -200...200, using: &random)))
        self.data = Data((0..<seed).map { _ in UInt8.random(in: 0...255, using: &random) })
        (self.wait, self.range) = (.seconds(double()), 0...Int(seed))
        self.tags = Set((0..<5).map { _ in "e\u{301}\(random.next())" })
        self.byID = [UUID(): .dot, UUID(): .pair(.circle(radius: Float(double())), nil)]
        self.json = ["whole": .number(double().rounded()), "list": [.number(double()), .null]]
    }
}

private func loss(_ value: some Encodable) -> String? {
    do { _ = try ExactJSON(value, as: "it") } catch { return "\(error.code): \(error)" }
    return nil
}

private struct Sink: Agent {
    func execute(_ input: Forgetful, in run: RunContext) -> Int { 0 }
}

/// Answers each step and request of one execution.
final class AgreeingNode: FrameSink {
    private let frames = Inbox<WorkerFrame>()

    func waitForRoom() {}

    func send(encoded bytes: [UInt8]) {
        #expect(throws: Never.self) { self.frames.add(try JSON.decode(from: bytes)) }
    }

    /// The code of the run's error, and the keys of its requests.
    func execute(_ agent: some Agent, journal: [String] = []) async throws -> (code: String?, keys: [String]) {
        var start = NodeFrame.Run(agent.name, run: "run", input: 0, context: [:])
        start.order = RecordedOrder()
        start.order?.ended = journal
        let setup = WorkerSetup(
            hello: [:], agents: [agent.name: agent], actors: [:], client: try NodeClient(nodes: .data("/nonexistent")),
            drainTimeout: .zero, logger: quiet)
        let run = WorkerRun(1, start, writer: self, setup: setup)
        func answer(_ key: String, _ answer: NodeFrame.Answer) {
            run.receive(JSON.encode(NodeFrame.answer(key: key, answer)), type: "")
        }
        async let _: Void = run.serve()
        var keys: [String] = []
        while true {
            for frame in try await self.frames.take() {
                switch frame {
                case .finish(let outcome): return (outcome.error?.error.code, keys)
                case .step(let key, _): answer(key, .execute(.init(idempotencyKey: "", traceparent: nil)))
                case .end(let key, let end):
                    answer(key, .result(end.error.map { .init(error: $0.error) } ?? .init(end.value ?? .null)))
                case .request(let key, _):
                    keys.append(key)
                    answer(key, .result(.init(.integer(0))))
                default: break
                }
            }
        }
    }
}

@Suite("Values come back as they went in", .timeLimit(.minutes(1)))
struct ValueTests {
    @Test("everyday values are exact", arguments: 0..<32 as Range<UInt64>)
    func everyday(seed: UInt64) throws {
        let given = Everyday(seed: seed)
        let read: Everyday = try convert(ExactJSON(given, as: "it"), code: .invalidValue, as: "it")
        #expect(read.date == given.date && read.price == given.price && read.ratio == given.ratio)
        #expect(read.big == given.big && read.huge == given.huge && read.wait == given.wait)
    }

    @Test("a loss is found at any depth, and only a loss", arguments: 0..<32 as Range<UInt64>)
    func plantedLoss(seed: UInt64) {
        var random = SeededRandom(state: seed)
        var tree = (0..<3).map { _ in
            ["a", "b"].reduce(into: [String: Box<Set<Forgetful>?>]()) { $0[$1] = Box(content: [Forgetful()]) }
        }
        #expect(loss(tree) == nil)
        let (index, key) = (Int.random(in: 0..<3, using: &random), Bool.random(using: &random) ? "a" : "b")
        tree[index][key]?.content = [Forgetful(memo: "secret"), Forgetful(id: 2)]
        #expect(loss(tree)?.contains("'\(index).\(key).content.memo' comes back changed; list the property") == true)
        #expect(loss(tree)?.contains("secret") == false)
    }

    @Test("a refusal names the field and the fix")
    func losses() {
        let cases: [(String?, String)] = [
            (loss(Box(content: Stamp(0.25))), "'content.date' comes back changed"),
            (loss(Box<[Payment]>(content: [Withdrawal()])), "'content.0' is a Withdrawal, and comes back as a Payment"),
            (loss(Box<String??>(content: .some(nil))), "'content' comes back changed; JSON has only one null"),
            (loss(Box(content: [1, Double.nan])), "JSON has no nan, which is in 'content.1'"),
            (loss(Box(content: Movement.withdrawal)), "'content' comes back changed"),
            (loss(Box(content: Movement.fee(1))), "'content' comes back changed"),
        ]
        for (found, expected) in cases {
            #expect(
                found?.hasPrefix("invalid_value") == true && found?.contains(expected) == true, "\(found ?? expected)")
        }
    }

    @Test("a value that loses nothing passes, whatever its type could lose")
    func harmless() {
        #expect(loss(Stamp(5)) == nil && loss(Forgetful()) == nil && loss(Movement.deposit) == nil)
        #expect(loss(Box<String??>(content: "a")) == nil && loss(Box<String??>(content: nil)) == nil)
        #expect(loss([Payment()]) == nil && loss(Ring()) == nil)
    }

    @Test("a decoder may trim a text or change its case, and nothing else")
    func tidying() {
        #expect(loss(Contact(name: " Ann ", mail: "Ann@Example.com", tags: ["new"])) == nil)
        #expect(loss(Contact(name: "Annabel", mail: nil, tags: []))?.contains("'name' comes back changed") == true)
    }

    @Test("a run's input, steps, children and output follow the rule")
    func runs() async throws {
        let lossy = Forgetful(memo: "lost")
        let client = try NodeClient(nodes: .data("/nonexistent"))
        #expect(await code { try await client.ask(Sink(), lossy) } == "invalid_value")
        let tries = Shared(0)
        let agents: [any Agent] = [
            FunctionAgent("output") { (_: Int, _) in lossy },
            FunctionAgent<Int, Payment>("subclass") { _, _ in Withdrawal() },
            FunctionAgent("child") { (_: Int, run) in try await run.ask(Sink(), lossy) },
            FunctionAgent<Int, Int>("next") { _, run in try run.continueAsNew(with: lossy) },
            FunctionAgent("step") { (_: Int, run) in
                try await run.step("lose", retry: RetryPolicy(attempts: 3)) { _ in
                    tries.change { $0 += 1 }
                    return lossy
                }.id
            },
        ]
        for agent in agents {
            let outcome = try await AgreeingNode().execute(agent)
            #expect(outcome.code == "invalid_value" && outcome.keys.isEmpty, "\(agent.name)")
        }
        #expect(tries.value == 1)
    }

    @Test("a replay refuses no input that the journal has recorded, and a step's input is only compared")
    func replay() async throws {
        func agent(_ input: Forgetful) -> some Agent {
            FunctionAgent("parent") { (_: Int, run) in
                let output = try await run.ask(Sink(), input)
                return try await run.step("use", input: Forgetful(memo: "lost")) { _ in output }
            }
        }
        let keys = try await AgreeingNode().execute(agent(Forgetful())).keys
        let replayed = try await AgreeingNode().execute(agent(Forgetful(memo: "lost")), journal: keys)
        #expect(keys.count == 1 && replayed.keys == keys && replayed.code == nil)
    }
}
