public import ArgumentParser
internal import FoundationEssentials
public import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshDocuments
public import MeshMailboxes

/// What `send` and `call` have in common: a path, a body and how to deliver it.
struct MessageOptions: ParsableArguments {
    static let bodyBytesMax = 1 << 20
    /// What a node takes for one request.
    private static let timeouts: ClosedRange<Duration> = .milliseconds(1) ... .seconds(3600)

    @Argument(help: "The actor's path, such as /text/wordcount/a.") var path: String
    @Argument(help: ArgumentHelp("Read the body from standard input.", valueName: "-")) var standardInput: String?

    @Option(name: .customLong("data"), help: ArgumentHelp("The body itself, such as '{\"add\":1}'.", valueName: "JSON"))
    var bodies: [String] = []
    @Option(help: ArgumentHelp("Read the body from this file; - is standard input.", valueName: "FILE")) var file:
        String?
    @Option(help: ArgumentHelp("Call this method; the body is a JSON object of its arguments.", valueName: "NAME"))
    var method: String?
    @Option(help: ArgumentHelp("How long to wait, such as 500ms or 30s.", valueName: "DURATION"))
    var timeout: String?
    @Option(help: ArgumentHelp("A retry with the same key and body is processed only once.", valueName: "KEY"))
    var idempotencyKey: String?
    @Option(help: "durable survives crashes; ephemeral is faster and may be lost.") var delivery: MeshAPI.Delivery =
        .durable
    @Option(help: "Priority among the actor's waiting messages; default normal.") var priority: Envelope.Priority?

    private var data: String? { self.bodies.last }

    /// Not as a part of parsing: what is behind a flag that does not exist would be told as a mistake before the flag is.
    private func checkSource() throws {
        guard self.standardInput ?? "-" == "-" else {
            throw CommandFailure(
                "unexpected '\(self.standardInput ?? "")'", hint: "pass the body with --data, --file or -",
                status: .usage)
        }
        guard [self.data, self.file, self.standardInput].count(where: { $0 != nil }) <= 1 else {
            throw CommandFailure("give one of --data, --file and -", status: .usage)
        }
    }

    func checkedPath() throws -> ActorPath { try ActorPath(argument: self.path) }

    /// The query of the request.
    var parameters: String { query(["method": self.method]) }

    func body() throws -> [UInt8] {
        try self.checkSource()
        if let data = self.data {
            let body = Array(data.utf8)
            if self.method == nil, let first = body.first, "{[".utf8.contains(first), !isJSON(body) {
                warn("--data is not JSON, although it starts like JSON: the actor gets it as text")
            }
            return body
        }
        guard let file = self.file ?? self.standardInput else { return [] }
        let bytes = try readInput(
            file, limit: Self.bodyBytesMax, fix: "split it, or send a reference to the data instead")
        // JSON with a byte order mark or in UTF-16 is sent as plain UTF-8. Anything else is sent unchanged.
        guard let text = try? Array(TextEncoding.decode(bytes).utf8), isJSON(text) else { return bytes }
        return text
    }

    func lineReader() throws -> LineReader {
        try self.checkSource()
        if let data = self.data { return LineReader(Array(data.utf8)) }
        // Under a key of the user's the same lines have to make the same batches again, however fast they come.
        return try LineReader(
            path: self.file ?? self.standardInput ?? "-", bytesMax: Self.bodyBytesMax / 2,
            isPrompt: self.idempotencyKey == nil)
    }

    func checkedTimeout(default standard: Duration) throws -> Duration {
        guard let text = self.timeout else { return standard }
        let timeout = try Duration(text, of: "--timeout")
        guard Self.timeouts.contains(timeout) else {
            throw CommandFailure(
                "--timeout: '\(text)' is not from 1ms to 1h",
                hint: "for longer work, use 'send': the message is processed however long it takes",
                status: .usage)
        }
        return timeout
    }

    /// With a deadline the message itself expires: a call that nobody waits for need not run, but a sent message waits
    /// as long as it must, however short its sender's timeout.
    func courier(
        _ addresses: [NodeAddress], _ body: [UInt8], timeout: Duration, expires: Bool,
        headers: [(String, String)] = []
    ) -> MessageCourier {
        let key = self.idempotencyKey ?? (self.delivery == .durable ? MessageCourier.newKey() : nil)
        return MessageCourier(
            addresses: addresses, method: "POST", headers: self.headers(body, key: key) + headers, body: body,
            timeout: timeout, expires: expires, isRepeatable: key != nil, key: key)
    }

    private func headers(_ body: [UInt8], key: String?) -> [(String, String)] {
        var headers = [
            ("Meshnode-Delivery", self.delivery.rawValue), ("Meshnode-Priority", (self.priority ?? .normal).name),
            ("Content-Type", isJSON(body) ? "application/json" : "application/octet-stream"),
        ]
        if let key { headers.append(("Idempotency-Key", key)) }
        return headers
    }
}

extension ActorPath {
    init(argument text: String) throws {
        // As one segment it would be the actor of that very name, which nobody means.
        if let brace = text.firstIndex(of: "{") {
            let rest = text[brace...]
            let placeholder = rest.firstIndex(of: "}").map { String(rest[...$0]) } ?? String(rest)
            throw CommandFailure(
                "the path \(text) has a placeholder, which stands for the name of one actor",
                hint: "replace \(placeholder) with a name, such as " + text.replacing(placeholder, with: "a"),
                status: .usage)
        }
        do { self = try ActorPath(text) } catch {
            throw CommandFailure(
                error.description,
                hint: "a path looks like /text/wordcount/a; percent-encode other characters, such as %20",
                status: .usage)
        }
    }
}

extension MeshAPI.Delivery: ExpressibleByArgument {
    public static var allValueStrings: [String] { [Self.durable.rawValue, Self.ephemeral.rawValue] }
}

extension Envelope.Priority: ExpressibleByArgument {
    public init?(argument: String) { self.init(name: argument) }
    public static var allValueStrings: [String] { Self.allCases.map(\.name) }
    /// The names say enough. By default they would be told to mean the numbers behind them.
    public static var allValueDescriptions: [String: String] { [:] }
}

/// How long a sent message waits: before its time comes, and for its turn.
struct WaitingOptions: ParsableArguments {
    static let delayHeader = "Meshnode-Delay-Ms"

    @Option(help: ArgumentHelp("Deliver the message after this delay.", valueName: "DURATION")) var delay: String?
    @Option(
        help: ArgumentHelp("Deliver the message at this time, such as 2026-12-24T18:00:00Z.", valueName: "TIME"))
    var at: String?
    @Option(
        help: ArgumentHelp("Expire the message if its turn has not started within this time.", valueName: "DURATION"))
    var ttl: String?

    func validate() throws {
        guard self.delay == nil || self.at == nil else { throw ValidationError("give one of --delay and --at") }
    }

    func headers() throws -> [(String, String)] {
        let delay = try self.checkedDelay()
        let life = try self.ttl.map { try Duration($0, of: "--ttl") }
        if let life, life <= delay ?? .zero {
            throw CommandFailure(
                "--ttl expires before the message is due", hint: "both count from now: increase --ttl",
                status: .usage)
        }
        return [(Self.delayHeader, delay), (MessageCourier.life, life)].compactMap { name, duration in
            duration.map { (name, String($0.nanoseconds / 1_000_000)) }
        }
    }

    /// Nil if it is not delayed, or only to a time that has passed.
    private func checkedDelay() throws -> Duration? {
        if let text = self.delay {
            let delay = try Duration(text, of: "--delay")
            return delay > .zero ? delay : nil
        }
        guard let text = self.at else { return nil }
        guard let time = try? Date(text, strategy: .iso8601) else {
            throw CommandFailure(
                "--at: '\(printable(text))' is not a time such as 2026-12-24T18:00:00Z", status: .usage)
        }
        let seconds = time.timeIntervalSinceNow
        guard seconds < 366 * 86_400 else {
            throw CommandFailure("--at: '\(printable(text))' is more than a year away", status: .usage)
        }
        return seconds > 0 ? .milliseconds(Int64((seconds * 1000).rounded(.up))) : nil
    }
}

struct SendCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "send", abstract: "Send a message to an actor; returns when it is durable.",
        discussion: """
            Give the data directory with --data-dir here, because --data is the body.

            With --lines, each line of the file is a separate message, and their order is kept. They enter the \
            mailbox atomically in batches of --batch. Each batch waits for mailbox capacity until --timeout, 10 \
            minutes by default. With an --idempotency-key, you can repeat the command with the same lines: accepted \
            messages are not sent again.
            """)

    @OptionGroup var message: MessageOptions
    @OptionGroup var waiting: WaitingOptions
    @Flag(help: "Send each line as a separate message.") var lines = false
    @Option(help: ArgumentHelp("With --lines: messages per batch.", valueName: "N")) var batch = MessageBatch.countMax
    @OptionGroup var client: ClientOptions

    func validate() throws {
        guard 1...MessageBatch.countMax ~= self.batch else {
            throw ValidationError("--batch must be from 1 to \(MessageBatch.countMax)")
        }
    }

    func run() async throws {
        try self.checkBodies(self.message.bodies)
        if self.lines { return try await self.sendLines() }
        let path = try self.message.checkedPath()
        let body = try self.message.body()
        let headers = try self.waiting.headers()
        let timeout = try self.message.checkedTimeout(default: .seconds(10))
        let courier = self.message.courier(
            try self.addresses(), body, timeout: timeout, expires: false, headers: headers)
        let answer = try await courier.deliver("/v1/send\(path)" + self.message.parameters)
        try self.output.show(answer.body) {
            printLine(try JSONDecoder().decode(MessageReceipt.self, from: Data(answer.body)).id)
        }
    }

    /// Behind it comes the number of the batch.
    private static let keyBytesMax = 100

    private func sendLines() async throws {
        let path = try self.message.checkedPath()
        guard self.message.delivery == .durable else {
            throw CommandFailure("--lines sends durable messages only", hint: "leave out --delivery", status: .usage)
        }
        let headers = try self.waiting.headers() + [("Meshnode-Batch", "lines")]
        guard !headers.contains(where: { $0.0 == WaitingOptions.delayHeader }) else {
            throw CommandFailure(
                "--lines cannot be combined with --delay or --at", hint: "send each delayed message on its own")
        }
        // A mailbox that is full empties as fast as its actor works.
        let timeout = try self.message.checkedTimeout(default: .seconds(600))
        let addresses = try self.addresses()
        var reader = try self.message.lineReader()
        var message = self.message
        let key = message.idempotencyKey ?? MessageCourier.newKey()
        guard key.utf8.count <= Self.keyBytesMax else {
            throw CommandFailure(
                "with --lines an idempotency key has at most \(Self.keyBytesMax) bytes", hint: "give a shorter one",
                status: .usage)
        }
        var count = 0
        for number in 1... {
            guard let lines = try reader.next(countMax: self.batch) else { break }
            message.idempotencyKey = "\(key)/\(number)"
            var courier = message.courier(addresses, lines, timeout: timeout, expires: false, headers: headers)
            courier.key = self.message.idempotencyKey
            do {
                let answer = try await courier.deliver("/v1/send\(path)" + self.message.parameters)
                count += try JSONDecoder().decode(MessageReceipt.self, from: Data(answer.body)).count ?? 0
            } catch var failure as CommandFailure {
                if count > 0 { failure.message += "; \(count) earlier messages were accepted" }
                if count > 0 || failure.status == .unknown, self.message.idempotencyKey == nil, reader.isRepeatable {
                    failure.hint =
                        "retry with the same lines and --idempotency-key \(key): accepted messages are not sent again"
                }
                throw failure
            }
        }
        try self.client.output.show(LinesReceipt(path: path.description, count: count)) { printLine("\(count)") }
    }
}

private struct LinesReceipt: Encodable {
    var path: String
    var count: Int
}

struct CallCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "call", abstract: "Send a message to an actor and print its reply.",
        discussion: "Give the data directory with --data-dir here, because --data is the body.")

    @OptionGroup var message: MessageOptions
    @OptionGroup var client: ClientOptions

    func run() async throws {
        try self.checkBodies(self.message.bodies)
        let path = try self.message.checkedPath()
        let body = try self.message.body()
        let timeout = try self.message.checkedTimeout(default: .seconds(30))
        let courier = self.message.courier(try self.addresses(), body, timeout: timeout, expires: true)
        let answer = try await courier.deliver("/v1/call\(path)" + self.message.parameters)
        let json =
            Array("{\"id\":\"\(answer.messageID)\",\"reply\":".utf8) + self.embedded(answer.body) + Array("}".utf8)
        try self.output.show(json) { self.printReply(answer.body) }
    }

    /// As it came; a newline only after JSON, where it changes nothing, and for eyes.
    private func printReply(_ body: [UInt8]) {
        let needsNewline = body.last != 0x0A && (isJSON(body) || Terminal.isInteractive)
        printRaw(needsNewline ? body + [0x0A] : body)
    }

    /// JSON as it is, text as a string, other bytes in base64 under a name that says so.
    private func embedded(_ body: [UInt8]) -> [UInt8] {
        if isJSON(body) { return body }
        let encoder = JSONEncoder()
        guard let text = String(validating: body, as: UTF8.self) else {
            return Array("{\"base64\":\"\(Data(body).base64EncodedString())\"}".utf8)
        }
        return (try? encoder.encode(text)).map { Array($0) } ?? []
    }
}

extension Duration {
    init(_ text: String, of flag: String) throws {
        do { try self.init(parsing: text) } catch { throw CommandFailure("\(flag): \(error)", status: .usage) }
    }
}
